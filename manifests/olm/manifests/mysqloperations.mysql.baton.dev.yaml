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
        description: >-
          A one-time replication operation on a server of a MysqlCluster, such as moving
          a replica or stopping, starting or repairing replication.
        properties:
          spec:
            description: The requested operation and its target server. Immutable.
            properties:
              action:
                description: |-
                  Operation to run on server.
                  Relocate: repoint it to source.
                  RelocateReplicas: repoint all its replicas to source.
                  Regroup: make its most advanced replica the source of its other replicas.
                  MakeCoPrimary: make the primary replicate from it too; it stays read-only.
                  Detach: apply its relay log, then stop replication and remove its source.
                  StartReplica, StopReplica, RestartReplica: start, stop or restart replication.
                  SetReadOnly: make it read-only.
                  SetWritable: make a read-only primary writable, if no other server can have transactions that it lacks.
                  EnableSemiSyncSource, DisableSemiSyncSource: set whether commits on the primary wait for semi-sync ACKs.
                  EnableSemiSyncReplica, DisableSemiSyncReplica: set whether it sends semi-sync ACKs.
                  SkipTransaction: skip the transaction at which its applier stopped.
                  InjectEmpty: commit an empty transaction on the primary for each of its errant GTIDs.
                  ResetErrant: remove its errant GTIDs and all its binary logs; the rows remain.
                  PurgeBinaryLogs: delete its binary logs before binaryLog.
                  FlushBinaryLogs: rotate its binary log.
                  DelayReplication: set its SOURCE_DELAY to delay.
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
                description: |-
                  Name of a binary log, for example binlog.000042. For PurgeBinaryLogs (required): the oldest file to keep. For
                  FlushBinaryLogs: the file to rotate to, by default the next one.
                maxLength: 255
                minLength: 1
                pattern: ^[A-Za-z0-9._-]+\.[0-9]+$
                type: string
                x-kubernetes-validations:
                - message: must be the name of a binary log without its directory, such as binlog.000042
                  rule: self.matches('^[A-Za-z0-9._-]+\\.[0-9]+$')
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
              delay:
                description: >-
                  Replication delay for DelayReplication, for example 1h. Rounded up to whole
                  seconds. 0s removes the delay.
                maxLength: 20
                pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                type: string
                x-kubernetes-validations:
                - message: >-
                    must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                    24h
                  rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
              expected:
                description: |-
                  State of the cluster that you saw. The operation is refused if the primary has changed since. Default: the primary at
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
              reason:
                description: Reason for the operation. Free text.
                maxLength: 256
                type: string
              requestedBy:
                description: Name of the requester. Free text, which the audit log marks as unverified.
                maxLength: 256
                type: string
              server:
                description: Server to operate on, as host:port.
                maxLength: 262
                minLength: 3
                pattern: ^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$
                type: string
                x-kubernetes-validations:
                - message: >-
                    must be an address with a port, as in the cluster's status.servers, such as
                    db-1:3306 or [2001:db8::1]:3306
                  rule: self.matches('^([A-Za-z0-9][A-Za-z0-9._-]*|\\[[0-9A-Fa-f:.]+\\]):[0-9]{1,5}$')
              source:
                description: "New replication source for Relocate and RelocateReplicas, as host:port. Default: the primary."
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
            - action
            - clusterName
            - server
            type: object
            x-kubernetes-validations:
            - message: spec is immutable; create a new MysqlOperation
              rule: self == oldSelf
            - message: source is allowed only for Relocate and RelocateReplicas
              rule: "!has(self.source) || self.action in ['Relocate', 'RelocateReplicas']"
            - message: >-
                binaryLog is required for PurgeBinaryLogs, optional for FlushBinaryLogs, and
                not allowed for other actions
              rule: "has(self.binaryLog) ? self.action in ['PurgeBinaryLogs', 'FlushBinaryLogs'] : self.action != 'PurgeBinaryLogs'"
            - message: delay is required for DelayReplication, and not allowed for other actions
              rule: has(self.delay) == (self.action == 'DelayReplication')
            - message: "source must differ from server: a server cannot replicate from itself"
              rule: "!has(self.source) || self.source != self.server"
          status:
            description: Progress and result of the operation.
            properties:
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
              kept:
                description: |-
                  For ResetErrant: the GTIDs that the server must keep. They are persisted before RESET BINARY LOGS AND GTIDS, so
                  that gtid_purged can be restored if the operation is interrupted.
                properties:
                  gtids:
                    description: GTID set to restore as gtid_purged after the reset.
                    type: string
                  serverUuid:
                    description: server_uuid of the server that is reset.
                    type: string
                required:
                - gtids
                - serverUuid
                type: object
              message:
                description: >-
                  Reason why the operation failed, was refused, or did not do everything that was
                  requested.
                type: string
              observedGeneration:
                description: Value of metadata.generation that this status reflects.
                format: int64
                type: integer
              phase:
                description: Phase of an operation.
                enum:
                - Running
                - Succeeded
                - Failed
                - Refused
                type: string
              pods:
                additionalProperties:
                  type: string
                description: Name of the pod of spec.server and spec.source during the operation, by address.
                type: object
              steps:
                description: >-
                  Steps executed on the servers, oldest first. Times are relative to the start of
                  the operation.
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
            type: object
        required:
        - spec
        title: MysqlOperation
        type: object
    selectableFields:
    - jsonPath: .spec.clusterName
    served: true
    storage: true
    subresources:
      status: {}
