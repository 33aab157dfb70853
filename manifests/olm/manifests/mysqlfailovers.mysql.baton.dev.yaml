# Generated from manifests/baton.yaml and crds/: BATON_BLESS=1 cargo test --features testing --test offline golden::
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: mysqlfailovers.mysql.baton.dev
spec:
  group: mysql.baton.dev
  names:
    categories:
    - baton
    kind: MysqlFailover
    plural: mysqlfailovers
    shortNames:
    - myf
    singular: mysqlfailover
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterName
      name: Cluster
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .spec.cause.analysis
      name: Cause
      type: string
    - jsonPath: .status.oldPrimary
      name: Old-Primary
      type: string
    - jsonPath: .status.newPrimary
      name: New-Primary
      type: string
    - description: >-
        Time from the first sign of failure until clients could write again, in
        milliseconds
      jsonPath: .status.timings.writable
      name: Writable-Ms
      type: integer
    - description: "Known transaction loss: None, AtLeast (some were lost) or Unknown"
      jsonPath: .status.lost.known
      name: Lost
      type: string
    - jsonPath: .status.acknowledged
      name: Acknowledged
      priority: 1
      type: boolean
    - jsonPath: .status.message
      name: Message
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          The record of one failover of a MysqlCluster. Baton creates it for an automatic
          failover, and a user creates it to force one. Baton also creates one for each
          recovery of an intermediate primary, which users cannot request.
        properties:
          spec:
            description: Cluster, cause and options of the failover. Immutable.
            properties:
              candidate:
                description: |-
                  Server to promote in a forced failover, as host:port. The failover is refused if this server is not eligible.
                  Default: Baton chooses.
                maxLength: 262
                minLength: 3
                pattern: ^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$
                type: string
                x-kubernetes-validations:
                - message: >-
                    must be an address with a port, as in the cluster's status.servers, such as
                    db-1:3306 or [2001:db8::1]:3306
                  rule: self.matches('^([A-Za-z0-9][A-Za-z0-9._-]*|\\[[0-9A-Fa-f:.]+\\]):[0-9]{1,5}$')
              cause:
                description: >-
                  Cause of the failover. To force a failover, set analysis to Forced and give a
                  reason.
                properties:
                  analysis:
                    description: |-
                      Code of the detected problem, for example DeadPrimary, or Switchover for the record of a switchover. In an
                      object that you create, it must be Forced.
                    maxLength: 64
                    minLength: 1
                    pattern: ^[A-Z][A-Za-z]*$
                    type: string
                    x-kubernetes-validations:
                    - message: must be Forced, or the code of an analysis such as DeadPrimary
                      rule: self.matches('^[A-Z][A-Za-z]*$')
                  reason:
                    description: Reason for the failover. Free text, required in a forced failover.
                    maxLength: 256
                    type: string
                  server:
                    description: >-
                      Address of the failed server, as host:port. In a forced failover, the default
                      is the current primary.
                    maxLength: 262
                    minLength: 3
                    pattern: ^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be an address with a port, as in the cluster's status.servers, such as
                        db-1:3306 or [2001:db8::1]:3306
                      rule: self.matches('^([A-Za-z0-9][A-Za-z0-9._-]*|\\[[0-9A-Fa-f:.]+\\]):[0-9]{1,5}$')
                required:
                - analysis
                type: object
                x-kubernetes-validations:
                - message: cause.reason is required for a forced failover
                  rule: self.analysis != 'Forced' || (has(self.reason) && self.reason != '')
                - message: cause.server is required unless the failover is forced
                  rule: self.analysis == 'Forced' || has(self.server)
              clusterName:
                description: Name of the MysqlCluster in this namespace.
                maxLength: 52
                minLength: 1
                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                type: string
                x-kubernetes-validations:
                - message: >-
                    must consist of lower-case letters, digits, dashes and dots, with a letter or
                    digit at each end
                  rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
              expected:
                description: |-
                  State of the cluster that you saw. The forced failover is refused if the primary has changed since. Default: the primary at
                  the creation of this object.
                properties:
                  epoch:
                    description: >-
                      Value of status.epoch. The request is refused if a server was promoted in a
                      later epoch.
                    format: int64
                    minimum: 0.0
                    type: integer
                  primary:
                    description: >-
                      Value of status.primary, as host:port. The request is refused if another server
                      is the primary.
                    maxLength: 262
                    minLength: 3
                    pattern: ^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be an address with a port, as in the cluster's status.servers, such as
                        db-1:3306 or [2001:db8::1]:3306
                      rule: self.matches('^([A-Za-z0-9][A-Za-z0-9._-]*|\\[[0-9A-Fa-f:.]+\\]):[0-9]{1,5}$')
                type: object
                x-kubernetes-validations:
                - message: set primary or epoch, or omit expected
                  rule: has(self.primary) || has(self.epoch)
              goneServers:
                description: |-
                  Servers that you declare permanently lost in a forced failover, as host:port. Baton assumes that they will never
                  send a semi-sync ACK again, and does not wait for them. Confirmed commits that only they had are lost. If the
                  old primary is listed, it counts as dead. The failover is refused if a listed server responds.
                items:
                  maxLength: 262
                  minLength: 3
                  pattern: ^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$
                  type: string
                  x-kubernetes-validations:
                  - message: >-
                      must be an address with a port, as in the cluster's status.servers, such as
                      db-1:3306 or [2001:db8::1]:3306
                    rule: self.matches('^([A-Za-z0-9][A-Za-z0-9._-]*|\\[[0-9A-Fa-f:.]+\\]):[0-9]{1,5}$')
                maxItems: 64
                type: array
              role:
                default: Primary
                description: |-
                  Role of the failed server. Primary (default): Baton promotes another server. IntermediatePrimary: the server was
                  a replica with replicas of its own. Baton moves those to another source, and the primary and the epoch do not
                  change.
                enum:
                - Primary
                - IntermediatePrimary
                type: string
              skipHooks:
                default: false
                description: "If true, no hooks run for this failover. Default: false."
                type: boolean
            required:
            - cause
            - clusterName
            type: object
            x-kubernetes-validations:
            - message: spec is immutable; create a new MysqlFailover
              rule: self == oldSelf
            - message: role must be Primary for a forced failover
              rule: self.role == 'Primary' || self.cause.analysis != 'Forced'
            - message: goneServers is allowed only if cause.analysis is Forced
              rule: "!has(self.goneServers) || self.cause.analysis == 'Forced'"
          status:
            description: >-
              Progress and result of the failover. If the executing process dies, the next
              one resumes from this status.
            properties:
              acceptedLoss:
                description: |-
                  GTID set whose loss the user accepted, copied from the annotation mysql.baton.dev/accept-loss when the failover
                  started. Present only in a guided recovery (kubectl baton recover).
                type: string
              acknowledged:
                default: false
                description: |-
                  True once a user has acknowledged the failover (kubectl baton ack), which ends its cooldown
                  (failover.blockPeriod of the MysqlCluster).
                type: boolean
              acknowledgement:
                description: >-
                  Semi-sync configuration of the old primary. Determines how many replicas Baton
                  must stop to fence it.
                properties:
                  ackers:
                    description: Replicas that could send semi-sync ACKs to the old primary.
                    items:
                      type: string
                    type: array
                  goneAckers:
                    description: >-
                      Semi-sync replicas that a user declared permanently lost (goneServers). The
                      failover does not wait for them.
                    items:
                      type: string
                    type: array
                  lossless:
                    default: false
                    description: >-
                      True if the old primary confirmed no commit to a client without waitCount ACKs
                      (lossless semi-sync).
                    type: boolean
                  revision:
                    description: >-
                      Revision of the cluster's status.semiSync that proved this, with
                      durability.mode Auto.
                    minimum: 0.0
                    type: integer
                  startsAlone:
                    description: >-
                      True if the new primary becomes writable without semi-sync, which Baton enables
                      after the recovery.
                    type: boolean
                  unknownAckers:
                    default: 0
                    description: Number of further semi-sync replicas that Baton could not identify.
                    minimum: 0.0
                    type: integer
                  waitCount:
                    default: 0
                    description: >-
                      Number of semi-sync ACKs that each commit waited for. 0 means asynchronous
                      replication.
                    minimum: 0.0
                    type: integer
                type: object
              candidates:
                description: Replicas considered for promotion, each with Baton's verdict.
                items:
                  description: A replica considered for promotion.
                  properties:
                    reason:
                      description: Reason for the verdict.
                      type: string
                    server:
                      description: Address of the replica.
                      type: string
                    verdict:
                      description: "Chosen: selected as the new primary. Eligible: promotable, but not selected. Excluded: not promotable."
                      enum:
                      - Chosen
                      - Eligible
                      - Excluded
                      type: string
                  required:
                  - reason
                  - server
                  - verdict
                  type: object
                type: array
              claim:
                description: |-
                  Executor lease, present while a Job executes the failover. The operator takes over if this object does not
                  change for durationSeconds.
                properties:
                  durationSeconds:
                    description: >-
                      Lease duration in seconds. The operator counts it from the last change that it
                      observed on this object.
                    minimum: 0.0
                    type: integer
                  renewTime:
                    description: Time of the last renewal, by the Job's clock. Informational only.
                    format: date-time
                    type: string
                required:
                - durationSeconds
                - renewTime
                type: object
              conditions:
                description: Ready (succeeded), Reconciling (in progress) and Stalled (failed or refused).
                items:
                  description: >-
                    Condition contains details for one aspect of the current state of this API
                    Resource.
                  properties:
                    lastTransitionTime:
                      description: >-
                        lastTransitionTime is the last time the condition transitioned from one status
                        to another. This should be when the underlying condition changed.  If that is not
                        known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: >-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      type: string
                    observedGeneration:
                      description: >-
                        observedGeneration represents the .metadata.generation that the condition was
                        set based upon. For instance, if .metadata.generation is currently 12, but the
                        .status.conditions[x].observedGeneration is 9, the condition is out of date with
                        respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: >-
                        reason contains a programmatic identifier indicating the reason for the
                        condition's last transition. Producers of specific condition types may define expected
                        values and meanings for this field, and whether the values are considered a
                        guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              connections:
                description: >-
                  Client connections that Baton's proxy moved or closed. They are added shortly
                  after the last phase.
                properties:
                  closed:
                    additionalProperties:
                      minimum: 0.0
                      type: integer
                    description: "Number of connections that the proxy closed, by reason, for example OpenTransaction: 2."
                    type: object
                  moved:
                    description: Number of connections that went on with their state.
                    minimum: 0.0
                    type: integer
                required:
                - moved
                type: object
              epoch:
                description: |-
                  Value of the cluster's status.epoch that this failover starts. The recovery of an intermediate primary has the
                  epoch in which it ran.
                format: int64
                type: integer
              evidence:
                description: Observations that led to the failover.
                items:
                  description: An observation that led to the failover.
                  properties:
                    atMs:
                      description: >-
                        Time of the observation, in milliseconds since the first sign of the failure.
                        Negative if it was earlier.
                      format: int64
                      type: integer
                    saw:
                      description: Description of the observation, for example "connection refused".
                      type: string
                    server:
                      description: Address of the server on which the observation was made.
                      type: string
                  required:
                  - atMs
                  - saw
                  - server
                  type: object
                type: array
              executor:
                description: |-
                  Identity of the operator or Job process that executes the failover. Absent while the failover waits for its Job
                  to take over.
                type: string
              hooks:
                description: >-
                  Hook runs of this failover, in order. Entries for events that did not occur are
                  removed when the failover ends.
                items:
                  description: One run of a hook.
                  properties:
                    job:
                      description: Name of the hook's Job, once it is created.
                      type: string
                    message:
                      description: |-
                        Output of the run: its termination message, or else the end of its log. For a failed run, also the reason for
                        the failure.
                      type: string
                    name:
                      description: Name of the hook.
                      type: string
                    "on":
                      description: Event that triggers this run.
                      enum:
                      - OnFailureDetection
                      - PreSwitchover
                      - PreFailover
                      - PostPrimaryFailover
                      - PostIntermediateFailover
                      - PostFailover
                      - PostUnsuccessfulFailover
                      - PostSwitchover
                      type: string
                    outcome:
                      description: |-
                        State of the run: Pending, Running, Succeeded or Failed. In a MysqlFailover, it is updated only after the
                        failover has ended.
                      enum:
                      - Pending
                      - Running
                      - Succeeded
                      - Failed
                      type: string
                  required:
                  - name
                  - "on"
                  - outcome
                  type: object
                type: array
              identities:
                description: >-
                  server_uuid of each other server, if known. Identifies a pod that is recreated
                  with a new IP address.
                items:
                  description: Address and server_uuid of a server.
                  properties:
                    server:
                      description: Address of the server, as host:port.
                      type: string
                    uuid:
                      description: server_uuid of the server.
                      type: string
                  required:
                  - server
                  - uuid
                  type: object
                type: array
              job:
                description: Job that executes the failover, or completes it after the promotion.
                properties:
                  message:
                    description: Reason why the operator continued without the Job.
                    type: string
                  name:
                    description: Name of the Job in this namespace. Empty if there is no Job.
                    type: string
                required:
                - name
                type: object
              lost:
                description: "Data loss assessment: whether the new primary lacks commits that were confirmed to clients."
                properties:
                  count:
                    description: Number of transactions known to be missing.
                    format: int64
                    type: integer
                  known:
                    description: |-
                      None: it is proven that no confirmed commit was lost. AtLeast: the transactions in set are missing, and possibly
                      more. Unknown: none is known to be missing, but a loss cannot be ruled out, as with asynchronous replication.
                    enum:
                    - None
                    - AtLeast
                    - Unknown
                    type: string
                  set:
                    description: GTID set of the transactions known to be missing.
                    type: string
                required:
                - known
                type: object
              lostReplicas:
                description: >-
                  Replicas that cannot replicate from the new primary, or for which no new source
                  was found.
                items:
                  type: string
                type: array
              message:
                description: Reason why the failover is waiting, has failed or was refused.
                type: string
              newPrimary:
                description: "Address of the new primary. For a failed intermediate primary: the source that most of its replicas now use."
                type: string
              observedGeneration:
                description: Value of metadata.generation that this status reflects.
                format: int64
                type: integer
              oldPrimary:
                description: Address of the primary being replaced, or of the failed intermediate primary.
                type: string
              oldPrimaryDead:
                description: True if the failover was forced and Baton considered the old primary dead.
                type: boolean
              oldPrimarySet:
                description: GTID set of the old primary at its last successful probe before the failover.
                type: string
              oldPrimaryUuid:
                description: server_uuid of the old primary.
                type: string
              pendingReplicas:
                description: Replicas that have yet to be repointed to a new source.
                items:
                  type: string
                type: array
              phase:
                description: Phase of a failover.
                enum:
                - Pending
                - Fencing
                - Choosing
                - Promoting
                - Writable
                - Completing
                - Succeeded
                - Failed
                - Refused
                type: string
              pods:
                additionalProperties:
                  type: string
                description: >-
                  Name of each server's pod during the failover, by address. The address may
                  since have gone to another pod.
                type: object
              promotedSet:
                description: GTID set of the new primary at its promotion.
                type: string
              requiredSet:
                description: |-
                  The part of oldPrimarySet that was 10 seconds old. Without lossless semi-sync, the new primary must have it unless
                  spec.failover.dataLoss is Accept.
                type: string
              restingReplicas:
                description: |-
                  Replicas under maintenance whose replication was already stopped before the failover. Baton leaves them stopped
                  unless the new primary needs their semi-sync ACKs.
                items:
                  type: string
                type: array
              startedAt:
                description: Time when Baton started the failover.
                format: date-time
                type: string
              steps:
                description: Steps executed on the servers, oldest first.
                items:
                  description: A step executed on a server.
                  properties:
                    outcome:
                      description: "Result of the step: Done or Failed."
                      enum:
                      - Done
                      - Failed
                      type: string
                    reason:
                      description: Error message of a failed step.
                      type: string
                    server:
                      description: Address of the server on which the step ran.
                      type: string
                    startedMs:
                      description: >-
                        Start of the step, in milliseconds since the first sign of the failure or the
                        start of the requested operation.
                      format: int64
                      type: integer
                    step:
                      description: Name of the step, for example StopReceiver or Repoint.
                      type: string
                    tookMs:
                      description: Duration of the step, in milliseconds.
                      format: int64
                      type: integer
                  required:
                  - outcome
                  - server
                  - startedMs
                  - step
                  - tookMs
                  type: object
                type: array
              switchover:
                description: MysqlSwitchover that this record executes. Absent for a failover.
                properties:
                  maxWriteBlockMs:
                    description: Maximum time for which writes may be blocked, in milliseconds.
                    format: int64
                    type: integer
                  name:
                    description: Name of the MysqlSwitchover in this namespace.
                    type: string
                  requestedBy:
                    description: Requester named in the MysqlSwitchover, if any.
                    type: string
                  to:
                    description: Address of the server to promote.
                    type: string
                  uid:
                    description: UID of the MysqlSwitchover.
                    type: string
                required:
                - maxWriteBlockMs
                - name
                - to
                - uid
                type: object
              timings:
                description: >-
                  Times of the failover's milestones, in milliseconds since the first sign of the
                  failure.
                properties:
                  chosen:
                    description: Milliseconds until the new primary was chosen.
                    format: int64
                    type: integer
                  completed:
                    description: Milliseconds until the failover was complete.
                    format: int64
                    type: integer
                  detected:
                    description: Milliseconds until Baton had confirmed the failure and decided to act.
                    format: int64
                    type: integer
                  fenced:
                    description: Milliseconds until the old primary could no longer confirm commits.
                    format: int64
                    type: integer
                  recorded:
                    description: Milliseconds until this record was persisted.
                    format: int64
                    type: integer
                  routed:
                    description: Milliseconds until clients were routed to the new primary.
                    format: int64
                    type: integer
                  writable:
                    description: Milliseconds until the new primary accepted writes.
                    format: int64
                    type: integer
                type: object
            type: object
        required:
        - spec
        title: MysqlFailover
        type: object
    selectableFields:
    - jsonPath: .spec.clusterName
    served: true
    storage: true
    subresources:
      status: {}
