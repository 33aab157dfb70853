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
    - description: Milliseconds from the first sign of the failure until clients could write again
      jsonPath: .status.timings.writable
      name: Writable-Ms
      type: integer
    - description: "What is known about lost transactions: None, AtLeast or Unknown"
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
        description: "One failover of a MysqlCluster: made by Baton when it acts, or by a person to force one. Also one recovery of an intermediate primary, which Baton alone makes."
        properties:
          spec:
            description: What is to be replaced and why. Immutable.
            properties:
              candidate:
                description: >-
                  The server to promote, as host:port, when a person forces a failover. It must
                  still be able to become primary.
                maxLength: 262
                minLength: 3
                pattern: ^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$
                type: string
              cause:
                description: Why.
                properties:
                  analysis:
                    description: Code of the analysis, or Forced.
                    maxLength: 64
                    minLength: 1
                    pattern: ^[A-Z][A-Za-z]*$
                    type: string
                  reason:
                    description: Why, for people.
                    maxLength: 256
                    type: string
                  server:
                    description: "Address of the lost server as host:port. When forced: defaults to the primary there is."
                    maxLength: 262
                    minLength: 3
                    pattern: ^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$
                    type: string
                required:
                - analysis
                type: object
                x-kubernetes-validations:
                - message: cause.reason must be given when a failover is forced
                  rule: self.analysis != 'Forced' || (has(self.reason) && self.reason != '')
                - message: cause.server must be given unless the failover is forced
                  rule: self.analysis == 'Forced' || has(self.server)
              clusterName:
                description: Name of the MysqlCluster in this namespace.
                maxLength: 52
                minLength: 1
                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                type: string
              goneServers:
                description: |-
                  Servers, as host:port, that are gone for good, as you vouch when you force a failover: they will never acknowledge a
                  transaction again, so nobody waits for them. What they alone had acknowledged is lost. The old primary may be among
                  them: it counts as dead. If one of them answers, the failover is refused.
                items:
                  maxLength: 262
                  minLength: 3
                  pattern: ^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$
                  type: string
                maxItems: 64
                type: array
              role:
                default: Primary
                description: |-
                  What was lost. Primary: another server becomes the primary. IntermediatePrimary: a server that others replicated
                  from; they are given another source, the primary and the epoch stay.
                enum:
                - Primary
                - IntermediatePrimary
                type: string
              skipHooks:
                default: false
                description: No hook runs for this failover.
                type: boolean
            required:
            - cause
            - clusterName
            type: object
            x-kubernetes-validations:
            - message: "spec is immutable: make a new MysqlFailover"
              rule: self == oldSelf
            - message: "a forced failover is one of the primary: role must be Primary"
              rule: self.role == 'Primary' || self.cause.analysis != 'Forced'
            - message: "goneServers is for a failover that you force: cause.analysis must be Forced"
              rule: "!has(self.goneServers) || self.cause.analysis == 'Forced'"
          status:
            description: What has happened and what Baton needs to go on.
            properties:
              acknowledged:
                default: false
                description: >-
                  A person has taken note; the next automatic failover is not held back by this
                  one.
                type: boolean
              acknowledgement:
                description: What the old primary waited for before it acknowledged a transaction.
                properties:
                  ackers:
                    description: Servers that could acknowledge.
                    items:
                      type: string
                    type: array
                  goneAckers:
                    description: "Servers that could acknowledge and are gone for good, as a person vouches: nobody waits for them."
                    items:
                      type: string
                    type: array
                  lossless:
                    default: false
                    description: Nothing was acknowledged without them.
                    type: boolean
                  unknownAckers:
                    default: 0
                    description: Servers that could acknowledge and that Baton does not know.
                    minimum: 0.0
                    type: integer
                  waitCount:
                    default: 0
                    description: "Acknowledgements that a transaction waited for; 0: none."
                    minimum: 0.0
                    type: integer
                type: object
              candidates:
                description: Every replica with the decision about it.
                items:
                  description: One replica with the decision about it.
                  properties:
                    reason:
                      description: Why.
                      type: string
                    server:
                      description: The server.
                      type: string
                    verdict:
                      description: Chosen, Eligible or Excluded.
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
                description: The executor's right to act, while that is the Job.
                properties:
                  durationSeconds:
                    description: How long others wait after the last change that they saw, in seconds.
                    minimum: 0.0
                    type: integer
                  renewTime:
                    description: When it was renewed, by the Job's clock; for people.
                    format: date-time
                    type: string
                required:
                - durationSeconds
                - renewTime
                type: object
              conditions:
                description: >-
                  Ready (it succeeded), Reconciling (it is under way) and Stalled (it failed or
                  was refused).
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
              epoch:
                description: >-
                  Number of the reign that this failover begins, or, for an intermediate primary,
                  in which it happened.
                format: int64
                type: integer
              evidence:
                description: What was seen, by whom, and when.
                items:
                  description: One thing that was seen.
                  properties:
                    atMs:
                      description: "When, in milliseconds since the first sign of the failure; negative: before it."
                      format: int64
                      type: integer
                    saw:
                      description: What.
                      type: string
                    server:
                      description: Server that saw it or showed it.
                      type: string
                  required:
                  - atMs
                  - saw
                  - server
                  type: object
                type: array
              executor:
                description: "Process that carries it out: one of the operator's or of the Job's. None: it is left to the Job."
                type: string
              hooks:
                description: >-
                  Runs of hooks that it calls for, in order. Those for events that did not happen
                  are removed at its end.
                items:
                  description: One run of a hook.
                  properties:
                    job:
                      description: Its Job, once there is one.
                      type: string
                    message:
                      description: >-
                        Why it failed, with the end of what it said; if it succeeded, what it wrote
                        into its termination message.
                      type: string
                    name:
                      description: Name of the hook.
                      type: string
                    "on":
                      description: The event that it runs for.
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
                      description: Pending, Running, Succeeded or Failed. Written when the failover has ended.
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
                description: "The other servers with their server UUIDs, as far as they are known: a pod that is made anew has another address."
                items:
                  description: A server and how it is known wherever it is.
                  properties:
                    server:
                      description: Its address.
                      type: string
                    uuid:
                      description: Its server UUID.
                      type: string
                  required:
                  - server
                  - uuid
                  type: object
                type: array
              job:
                description: The Job that carries it out or completes it.
                properties:
                  message:
                    description: Why the operator goes on without it.
                    type: string
                  name:
                    description: "Its name in this namespace; empty: there is none."
                    type: string
                required:
                - name
                type: object
              lost:
                description: >-
                  What is known about acknowledged transactions that the new primary does not
                  have.
                properties:
                  count:
                    description: How many they are.
                    format: int64
                    type: integer
                  known:
                    description: |-
                      None: proven that nothing acknowledged is missing. AtLeast: these are missing. Unknown: nothing proves that
                      nothing is.
                    enum:
                    - None
                    - AtLeast
                    - Unknown
                    type: string
                  set:
                    description: The missing transactions that are known, as a GTID set.
                    type: string
                required:
                - known
                type: object
              lostReplicas:
                description: Replicas that cannot follow the new primary, or anybody.
                items:
                  type: string
                type: array
              message:
                description: Why it waits, failed or was refused.
                type: string
              newPrimary:
                description: "The primary that was made. For an intermediate primary: the server that most of its replicas follow now."
                type: string
              observedGeneration:
                description: The generation of the object that this status is about.
                format: int64
                type: integer
              oldPrimary:
                description: The primary that was lost, or the intermediate primary.
                type: string
              oldPrimaryDead:
                description: A person forced the failover, and it was dead when Baton began.
                type: boolean
              oldPrimarySet:
                description: >-
                  Transactions it had when it was last seen before anything was done, as a GTID
                  set.
                type: string
              oldPrimaryUuid:
                description: Its server UUID.
                type: string
              pendingReplicas:
                description: Replicas that are still to follow another server.
                items:
                  type: string
                type: array
              phase:
                description: How far a failover is.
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
              promotedSet:
                description: Transactions the new primary had when it was promoted, as a GTID set.
                type: string
              restingReplicas:
                description: "Replicas under maintenance that had been stopped before Baton began: they stay so."
                items:
                  type: string
                type: array
              startedAt:
                description: When Baton began.
                format: date-time
                type: string
              steps:
                description: Steps that were taken, oldest first.
                items:
                  description: One step that was taken.
                  properties:
                    outcome:
                      description: Done or Failed.
                      enum:
                      - Done
                      - Failed
                      type: string
                    reason:
                      description: Why it failed.
                      type: string
                    server:
                      description: On which server.
                      type: string
                    startedMs:
                      description: When it began, in milliseconds since the first sign of the failure.
                      format: int64
                      type: integer
                    step:
                      description: What.
                      type: string
                    tookMs:
                      description: How long it took, in milliseconds.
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
                description: The MysqlSwitchover that it carries out.
                properties:
                  maxWriteBlockMs:
                    description: Longest time in which nobody can write, in milliseconds.
                    format: int64
                    type: integer
                  name:
                    description: Its name in this namespace.
                    type: string
                  requestedBy:
                    description: Who asked for it, as far as that is said.
                    type: string
                  to:
                    description: The server that is to become the primary.
                    type: string
                  uid:
                    description: Its UID.
                    type: string
                required:
                - maxWriteBlockMs
                - name
                - to
                - uid
                type: object
              timings:
                description: When things were reached, in milliseconds since the first sign of the failure.
                properties:
                  chosen:
                    description: The new primary was chosen.
                    format: int64
                    type: integer
                  completed:
                    description: Everything was done.
                    format: int64
                    type: integer
                  detected:
                    description: The failure was certain enough to act.
                    format: int64
                    type: integer
                  fenced:
                    description: The old primary could acknowledge nothing any more.
                    format: int64
                    type: integer
                  recorded:
                    description: This record was written.
                    format: int64
                    type: integer
                  routed:
                    description: Clients were sent to the new primary.
                    format: int64
                    type: integer
                  writable:
                    description: Clients could write again.
                    format: int64
                    type: integer
                type: object
            type: object
        required:
        - spec
        title: MysqlFailover
        type: object
    served: true
    storage: true
    subresources:
      status: {}
