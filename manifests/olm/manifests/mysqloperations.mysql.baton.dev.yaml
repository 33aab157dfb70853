# Generated from manifests/baton.yaml and crds/: BATON_BLESS=1 cargo test --features testing --test offline golden::
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: mysqloperations.mysql.baton.dev
spec:
  group: mysql.baton.dev
  names:
    categories:
    - baton
    kind: MysqlOperation
    plural: mysqloperations
    shortNames:
    - myo
    singular: mysqloperation
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterName
      name: Cluster
      type: string
    - jsonPath: .spec.action
      name: Action
      type: string
    - jsonPath: .spec.server
      name: Server
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.message
      name: Message
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "Something that is done once to the replication of a server of a MysqlCluster: moved, stopped, started, repaired."
        properties:
          spec:
            description: What is done, and to which server. Immutable.
            properties:
              action:
                description: What is to be done.
                enum:
                - Relocate
                - RelocateReplicas
                - Regroup
                - MakeCoPrimary
                - Detach
                - StartReplica
                - StopReplica
                - RestartReplica
                - SetReadOnly
                - SetWritable
                - EnableSemiSyncSource
                - DisableSemiSyncSource
                - EnableSemiSyncReplica
                - DisableSemiSyncReplica
                - SkipTransaction
                - InjectEmpty
                - ResetErrant
                - PurgeBinaryLogs
                - FlushBinaryLogs
                - DelayReplication
                type: string
              binaryLog:
                description: >-
                  The oldest binary log that stays, or the one to go on to; by default that is
                  the next.
                maxLength: 255
                minLength: 1
                pattern: ^[A-Za-z0-9._-]+\.[0-9]+$
                type: string
              clusterName:
                description: Name of the MysqlCluster in this namespace.
                maxLength: 52
                minLength: 1
                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                type: string
              delay:
                description: "How far it is to lag behind, in whole seconds; 0s: not on purpose."
                maxLength: 20
                pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                type: string
                x-kubernetes-validations:
                - message: >-
                    must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                    24h
                  rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
              reason:
                description: Why, for people.
                maxLength: 256
                type: string
              requestedBy:
                description: Name of the requester. Free text, which the audit marks as unverified.
                maxLength: 256
                type: string
              server:
                description: The server that it is done to, as host:port.
                maxLength: 262
                minLength: 3
                pattern: ^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$
                type: string
              source:
                description: "The server to replicate from, as host:port. Default: the primary."
                maxLength: 262
                minLength: 3
                pattern: ^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$
                type: string
            required:
            - action
            - clusterName
            - server
            type: object
            x-kubernetes-validations:
            - message: "spec is immutable: make a new MysqlOperation"
              rule: self == oldSelf
            - message: source is for Relocate and RelocateReplicas
              rule: "!has(self.source) || self.action in ['Relocate', 'RelocateReplicas']"
            - message: binaryLog is for PurgeBinaryLogs, which needs it, and for FlushBinaryLogs
              rule: "has(self.binaryLog) ? self.action in ['PurgeBinaryLogs', 'FlushBinaryLogs'] : self.action != 'PurgeBinaryLogs'"
            - message: delay is for DelayReplication, which needs it
              rule: has(self.delay) == (self.action == 'DelayReplication')
            - message: a server cannot replicate from itself
              rule: "!has(self.source) || self.source != self.server"
          status:
            description: How far it is.
            properties:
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
              kept:
                description: "For `ResetErrant`: what the server keeps, written down before it forgets all."
                properties:
                  gtids:
                    description: Its `gtid_purged`.
                    type: string
                  serverUuid:
                    description: Its `server_uuid`.
                    type: string
                required:
                - gtids
                - serverUuid
                type: object
              message:
                description: Why it is not as it was asked for.
                type: string
              observedGeneration:
                description: The generation of the object that this status is about.
                format: int64
                type: integer
              phase:
                description: How far an operation is.
                enum:
                - Running
                - Succeeded
                - Failed
                - Refused
                type: string
              steps:
                description: Steps that were taken, oldest first; times count from its beginning.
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
            type: object
        required:
        - spec
        title: MysqlOperation
        type: object
    served: true
    storage: true
    subresources:
      status: {}
