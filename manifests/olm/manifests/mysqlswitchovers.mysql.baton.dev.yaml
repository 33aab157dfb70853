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
    - description: Milliseconds in which nobody could write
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
        description: "A planned change of the primary of a MysqlCluster: checked before anything is touched, and taken back if it fails."
        properties:
          spec:
            description: Which cluster hands over, to whom, and under which conditions. Immutable.
            properties:
              clusterName:
                description: Name of the MysqlCluster in this namespace.
                maxLength: 52
                minLength: 1
                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                type: string
              deadline:
                description: "Checks that fail are repeated until this time; then it is refused. Default: a few seconds."
                format: date-time
                type: string
              dryRun:
                default: false
                description: Only check whether it could be done now.
                type: boolean
              maxWriteBlock:
                default: 3s
                description: >-
                  Longest time in which nobody can write. When it is over before the new primary
                  is ready, the old one goes on.
                maxLength: 20
                pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                type: string
                x-kubernetes-validations:
                - message: >-
                    must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                    24h
                  rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
              notBefore:
                description: Not begun before this time.
                format: date-time
                type: string
              reason:
                description: Why, for people.
                maxLength: 256
                type: string
              requestedBy:
                description: Name of the requester. Free text, which the audit marks as unverified.
                maxLength: 256
                type: string
              to:
                description: "The server to promote, as host:port. Default: the one that a failover would promote."
                maxLength: 262
                minLength: 3
                pattern: ^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$
                type: string
            required:
            - clusterName
            type: object
            x-kubernetes-validations:
            - message: "spec is immutable: make a new MysqlSwitchover"
              rule: self == oldSelf
            - message: deadline must be after notBefore
              rule: "!has(self.notBefore) || !has(self.deadline) || self.notBefore < self.deadline"
            - message: notBefore and deadline must be before the year 9999
              rule: >-
                (!has(self.notBefore) || self.notBefore < timestamp('9999-01-01T00:00:00Z')) &&
                (!has(self.deadline) || self.deadline < timestamp('9999-01-01T00:00:00Z'))
          status:
            description: How far it is.
            properties:
              checks:
                description: Everything that was checked before anything was touched.
                items:
                  description: One thing that was checked.
                  properties:
                    detail:
                      description: What was found.
                      type: string
                    name:
                      description: What.
                      type: string
                    passed:
                      description: Whether it holds.
                      type: boolean
                  required:
                  - detail
                  - name
                  - passed
                  type: object
                type: array
              conditions:
                description: >-
                  Ready (it succeeded), Reconciling (it is under way) and Stalled (it came to
                  nothing).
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
                description: |-
                  Of a dry run: longest time in which nobody could write in the last five switchovers of the cluster, in
                  milliseconds.
                format: int64
                type: integer
              from:
                description: The primary that hands over.
                type: string
              hooks:
                description: >-
                  The hooks that ran for it before it began, or when it was refused, and how each
                  ended. The others are in the record.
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
              message:
                description: Why it is not as it was asked for.
                type: string
              observedGeneration:
                description: The generation of the object that this status is about.
                format: int64
                type: integer
              phase:
                description: How far a switchover is.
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
                description: The server that takes over, or would.
                type: string
              writeBlockMs:
                description: How long nobody could write, in milliseconds.
                format: int64
                type: integer
            type: object
        required:
        - spec
        title: MysqlSwitchover
        type: object
    served: true
    storage: true
    subresources:
      status: {}
