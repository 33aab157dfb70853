# Generated from manifests/baton.yaml and crds/: BATON_BLESS=1 cargo test --features testing --test offline golden::
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: mysqlswitchovers.mysql.baton.dev
spec:
  group: mysql.baton.dev
  names:
    categories:
    - baton
    kind: MysqlSwitchover
    plural: mysqlswitchovers
    shortNames:
    - mys
    singular: mysqlswitchover
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterName
      name: Cluster
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.from
      name: From
      type: string
    - jsonPath: .status.to
      name: To
      type: string
    - description: Time for which writes were blocked, in milliseconds
      jsonPath: .status.writeBlockMs
      name: Write-Block-Ms
      type: integer
    - jsonPath: .status.record
      name: Record
      priority: 1
      type: string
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
          A planned change of the primary of a MysqlCluster. Baton checks preconditions
          before it changes any server, and rolls back if the switchover fails before the
          new primary's first write.
        properties:
          spec:
            description: Cluster, target and limits of the switchover. Immutable.
            properties:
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
              deadline:
                description: |-
                  Time until which failed checks are retried, in RFC 3339 format. After it, the switchover is refused. Default:
                  checks are retried for 3s.
                format: date-time
                type: string
              dryRun:
                default: false
                description: "If true, Baton only runs the checks and changes nothing. Default: false."
                type: boolean
              expected:
                description: |-
                  State of the cluster that you saw. The switchover is refused if the primary has changed since. Default: the primary at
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
              maxWriteBlock:
                default: 3s
                description: |-
                  Maximum time for which writes may be blocked. If the new primary is not ready by then, Baton rolls back and
                  makes the old primary writable again. Up to 10s of waiting for a slow API server do not count, nor does making the
                  new primary writable. Default: 3s.
                maxLength: 20
                pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                type: string
                x-kubernetes-validations:
                - message: >-
                    must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                    24h
                  rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
              notBefore:
                description: "Earliest start time, in RFC 3339 format. Default: immediately."
                format: date-time
                type: string
              reason:
                description: Reason for the switchover. Free text.
                maxLength: 256
                type: string
              requestedBy:
                description: Name of the requester. Free text, which the audit log marks as unverified.
                maxLength: 256
                type: string
              to:
                description: "Server to promote, as host:port. Default: the replica that a failover would promote."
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
            - clusterName
            type: object
            x-kubernetes-validations:
            - message: spec is immutable; create a new MysqlSwitchover
              rule: self == oldSelf
            - message: deadline must be after notBefore
              rule: "!has(self.notBefore) || !has(self.deadline) || self.notBefore < self.deadline"
            - message: notBefore and deadline must be before the year 9999
              rule: >-
                (!has(self.notBefore) || self.notBefore < timestamp('9999-01-01T00:00:00Z')) &&
                (!has(self.deadline) || self.deadline < timestamp('9999-01-01T00:00:00Z'))
          status:
            description: Progress and result of the switchover.
            properties:
              checks:
                description: Results of the checks that run before the switchover starts.
                items:
                  description: Result of one check before a switchover.
                  properties:
                    detail:
                      description: Description of what the check found.
                      type: string
                    name:
                      description: Name of the check, for example TargetCaughtUp.
                      type: string
                    passed:
                      description: Whether the check passed.
                      type: boolean
                  required:
                  - detail
                  - name
                  - passed
                  type: object
                type: array
              conditions:
                description: >-
                  Ready (succeeded), Reconciling (in progress) and Stalled (refused, rolled back
                  or failed).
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
              expectedWriteBlockMs:
                description: "For a dry run: the highest writeBlockMs among the cluster's last five switchovers, in milliseconds."
                format: int64
                type: integer
              from:
                description: Address of the old primary.
                type: string
              hooks:
                description: |-
                  Hooks that ran before the switchover started or after it was refused. All other hook runs are listed in the
                  MysqlFailover named in record.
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
              message:
                description: >-
                  Reason why the switchover is waiting, was refused, failed or differs from the
                  request.
                type: string
              observedGeneration:
                description: Value of metadata.generation that this status reflects.
                format: int64
                type: integer
              phase:
                description: Phase of a switchover.
                enum:
                - Pending
                - Prepared
                - Running
                - Succeeded
                - RolledBack
                - Failed
                - Refused
                type: string
              record:
                description: Name of the MysqlFailover that records each step.
                type: string
              to:
                description: Address of the new primary. In a dry run, the server that would be promoted.
                type: string
              writeBlockMs:
                description: Time for which writes were blocked, in milliseconds.
                format: int64
                type: integer
            type: object
        required:
        - spec
        title: MysqlSwitchover
        type: object
    selectableFields:
    - jsonPath: .spec.clusterName
    served: true
    storage: true
    subresources:
      status: {}
