# Generated from manifests/baton.yaml and crds/: BATON_BLESS=1 cargo test --features testing --test offline golden::
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: mysqlbackups.mysql.baton.dev
spec:
  group: mysql.baton.dev
  names:
    categories:
    - baton
    kind: MysqlBackup
    plural: mysqlbackups
    shortNames:
    - myb
    singular: mysqlbackup
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterName
      name: Cluster
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.test.result
      name: Test
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.message
      name: Message
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          One backup of a MysqlCluster into the repository of its spec.backup. Deleting
          this object cancels a running backup, and never deletes a finished one.
        properties:
          spec:
            description: The cluster to back up, and how the backup is verified.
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
              keep:
                default: false
                description: "If true, retention never deletes this backup. Default: false."
                type: boolean
              restoreOnly:
                description: |-
                  If set, Baton makes no backup, and copies a table or a database from the repository into the running cluster. It
                  deletes no rows.
                properties:
                  database:
                    description: Name of the database at the restored moment.
                    maxLength: 64
                    minLength: 1
                    type: string
                  into:
                    description: >-
                      Database that gets the tables, for example shop_restored. Baton creates it if
                      it does not exist.
                    maxLength: 64
                    minLength: 1
                    type: string
                  keepReplacedIn:
                    description: |-
                      If set, the restored tables replace those with the same names in into, and take over their foreign keys and
                      triggers. The replaced tables move to this database, for example shop_replaced. Default: a name must be free.
                    maxLength: 64
                    minLength: 1
                    type: string
                  table:
                    description: "Name of the table. Default: all tables of the database."
                    maxLength: 64
                    minLength: 1
                    type: string
                  to:
                    description: "The moment to restore. {} means the end of the archive. Default: just before the last drop or truncation."
                    properties:
                      backup:
                        description: ID of a backup, or the name that its MysqlBackup had.
                        maxLength: 253
                        minLength: 1
                        type: string
                      beforeGtid:
                        description: GTID of the first transaction to leave out, as UUID:NUMBER.
                        maxLength: 100
                        minLength: 38
                        type: string
                      time:
                        description: Time in RFC 3339 format, for example 2027-01-05T09:30:00Z.
                        format: date-time
                        maxLength: 40
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: at most one of time, beforeGtid and backup can be set
                      rule: "[has(self.time), has(self.beforeGtid), has(self.backup)].filter(x, x).size() <= 1"
                required:
                - database
                - into
                type: object
              testOnly:
                description: |-
                  If set, Baton makes no backup, and tests the restore of this moment. {} means the end of the archive. A backup is
                  also compared with the one before it and the archive.
                properties:
                  backup:
                    description: ID of a backup, or the name that its MysqlBackup had.
                    maxLength: 253
                    minLength: 1
                    type: string
                  beforeGtid:
                    description: GTID of the first transaction to leave out, as UUID:NUMBER.
                    maxLength: 100
                    minLength: 38
                    type: string
                  time:
                    description: Time in RFC 3339 format, for example 2027-01-05T09:30:00Z.
                    format: date-time
                    maxLength: 40
                    type: string
                type: object
                x-kubernetes-validations:
                - message: at most one of time, beforeGtid and backup can be set
                  rule: "[has(self.time), has(self.beforeGtid), has(self.backup)].filter(x, x).size() <= 1"
              timeout:
                default: 24h
                description: "Time after which the backup fails if it is still running. Default: 24h, which counts only from the last progress."
                maxLength: 20
                pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                type: string
                x-kubernetes-validations:
                - message: >-
                    must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                    24h
                  rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
                - message: timeout must be at least 1m
                  rule: >-
                    self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$') && duration(self) >=
                    duration('1m')
              verify:
                default: Start
                description: |-
                  Start (default): a server must start from the copy, and the uploaded objects are read back. Restore: Baton also
                  downloads the backup, runs CHECK TABLE on every table, and compares it with the backup before and the archive.
                enum:
                - Start
                - Restore
                type: string
            required:
            - clusterName
            type: object
            x-kubernetes-validations:
            - message: the spec is immutable; create a new MysqlBackup
              rule: self == oldSelf
            - message: at most one of testOnly and restoreOnly can be set
              rule: "!has(self.testOnly) || !has(self.restoreOnly)"
          status:
            description: Progress and result of the backup.
            properties:
              bytes:
                description: Size in the repository, in bytes.
                format: int64
                type: integer
              completionTime:
                description: Time at which the backup succeeded or failed.
                format: date-time
                type: string
              conditions:
                description: >-
                  Ready (the backup has succeeded), Reconciling (it is waiting or running) and
                  Stalled (it has failed).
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
              history:
                description: >-
                  The cluster's directory in the repository, and the value for
                  spec.restore.history.
                type: string
              id:
                description: ID of the backup in the repository, and a value for spec.restore.to.backup.
                type: string
              message:
                default: ""
                description: Current step, result, or the reason for waiting or failing.
                type: string
              observedGeneration:
                description: Value of metadata.generation that this status reflects.
                format: int64
                type: integer
              phase:
                default: Pending
                description: >-
                  Pending, Running, Succeeded, Failed, or Expired once the backup is no longer in
                  the repository.
                enum:
                - Pending
                - Running
                - Succeeded
                - Failed
                - Expired
                type: string
              startTime:
                description: Time at which Baton created the Job.
                format: date-time
                type: string
              test:
                description: Result of the restore test, with spec.verify Restore or spec.testOnly.
                properties:
                  message:
                    description: Extent of the test, or the reason why it failed.
                    type: string
                  result:
                    description: Passed or Failed.
                    enum:
                    - Passed
                    - Failed
                    type: string
                  time:
                    description: Time at which the test ended.
                    format: date-time
                    type: string
                required:
                - message
                - result
                - time
                type: object
              testOnly:
                description: >-
                  True if this object makes no backup, because it has spec.testOnly or
                  spec.restoreOnly.
                type: boolean
            type: object
        required:
        - spec
        title: MysqlBackup
        type: object
    served: true
    storage: true
    subresources:
      status: {}
