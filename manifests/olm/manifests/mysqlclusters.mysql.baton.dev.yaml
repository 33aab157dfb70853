# Generated from manifests/baton.yaml and crds/: BATON_BLESS=1 cargo test --features testing --test offline golden::
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: mysqlclusters.mysql.baton.dev
spec:
  group: mysql.baton.dev
  names:
    categories:
    - baton
    kind: MysqlCluster
    plural: mysqlclusters
    shortNames:
    - myc
    singular: mysqlcluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.primary
      name: Primary
      type: string
    - description: Number of servers that respond to probes, out of all known servers
      jsonPath: .status.answering
      name: Servers
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - description: >-
        Whether a failover would succeed now; the FailoverReady condition gives
        details, including possible data loss
      jsonPath: .status.conditions[?(@.type=="FailoverReady")].status
      name: Failover-Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      priority: 1
      type: string
    - jsonPath: .status.epoch
      name: Epoch
      type: integer
    - description: Start of the last failover that promoted a server; switchovers do not count
      jsonPath: .status.lastFailoverTime
      name: Last-Failover
      type: date
    - description: Number of working instances, out of spec.instances.count
      jsonPath: .status.rollout.ready
      name: Instances
      type: string
    - description: Current step of creating, scaling or updating the instances
      jsonPath: .status.rollout.progress
      name: Progress
      type: string
    - description: Role of a cluster with spec.standby or spec.import
      jsonPath: .status.standby.phase
      name: Side
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          A MySQL replication cluster that Baton keeps writable by failing over when the
          primary fails. Baton creates the servers (instances), manages existing ones
          (servers or podSelector), or both.
        properties:
          spec:
            description: Configuration of one MySQL replication cluster.
            properties:
              backup:
                description: |-
                  Repository for backups and the continuous binary log archive. Baton takes the first backup at once; a
                  MysqlBackupSchedule adds more. Requires backups.enabled in the Helm chart.
                properties:
                  archive:
                    default:
                      interval: 10s
                    description: Settings for the binary log archive.
                    properties:
                      interval:
                        default: 10s
                        description: |-
                          Time between uploads, from 1s to 10m. If all servers are lost, so are the transactions since the last upload.
                          Default: 10s.
                        maxLength: 20
                        pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                            24h
                          rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
                        - message: archive.interval must be between 1s and 10m
                          rule: >-
                            self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$') && duration(self) >=
                            duration('1s') && duration(self) <= duration('10m')
                    type: object
                  autoRestore:
                    description: |-
                      If true, a new cluster restores the newest state of the last cluster with its namespace and name from this
                      repository, and starts empty only if the repository shows that there was none. spec.restore takes precedence.
                      Default: false.
                    type: boolean
                  azure:
                    description: Container on Azure Blob Storage.
                    properties:
                      account:
                        description: Name of the storage account.
                        maxLength: 24
                        minLength: 3
                        pattern: ^[a-z0-9]+$
                        type: string
                        x-kubernetes-validations:
                        - message: "must be the name of the storage account, not its URL: lower-case letters and digits"
                          rule: self.matches('^[a-z0-9]+$')
                      container:
                        description: Name of an existing container.
                        maxLength: 63
                        minLength: 3
                        pattern: ^[a-z0-9][-a-z0-9._]*[a-z0-9]$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be the name of the container, in lower case, such as backups; put a path
                            into prefix
                          rule: self.matches('^[a-z0-9][-a-z0-9._]*[a-z0-9]$')
                      endpoint:
                        description: |-
                          URL of the service, for a private endpoint, another cloud or an emulator. For Azure it is that of the storage
                          account, for example `https://shop.blob.core.chinacloudapi.cn`. Default: the provider's public service.
                        maxLength: 300
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must be the URL of the service, starting with https:// or http://
                          rule: self.matches('^https?://[^/ ?#@]+(/[a-zA-Z0-9]*)?$')
                      prefix:
                        description: "Prefix of the blob names, for example mysql/shop. Default: none."
                        maxLength: 512
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be path segments of letters, digits and _ . = -, separated by /, such as
                            mysql/shop
                          rule: self.matches('^/?([a-zA-Z0-9_][a-zA-Z0-9_.=-]*(/|$))+$')
                      secretName:
                        description: "Name of a Secret in this namespace with the key account-key or sas-token, and optionally ca.crt. Default: workload identity."
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must consist of lower-case letters, digits, dashes and dots, with a letter or
                            digit at each end
                          rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                    required:
                    - account
                    - container
                    type: object
                  backUpNearLimit:
                    description: |-
                      If true, Baton takes a backup whenever status.backup.expectedRestoreTime reaches 80% of restoreTimeLimit. A large,
                      quiet database then needs no nightly schedule. Default: false.
                    type: boolean
                  encryption:
                    description: |-
                      Key of the data in the repository. A backup holds all data and the password of the replication account, so
                      spec.backup with a bucket needs either this or unencrypted.
                    properties:
                      secretName:
                        description: |-
                          Name of a Secret in this namespace whose key identity holds the output of age-keygen. With several keys, the
                          first encrypts and all decrypt. Keep a copy outside Kubernetes: without it, the data cannot be read.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must consist of lower-case letters, digits, dashes and dots, with a letter or
                            digit at each end
                          rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                    required:
                    - secretName
                    type: object
                  gcs:
                    description: Bucket on Google Cloud Storage.
                    properties:
                      bucket:
                        description: Name of an existing bucket.
                        maxLength: 222
                        minLength: 3
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be the name of a bucket in lower case, such as backups or gs://backups;
                            put a path into prefix
                          rule: self.matches('^(gs://)?[a-z0-9][-a-z0-9._]*[a-z0-9]/?$')
                      endpoint:
                        description: |-
                          URL of the service, for a private endpoint, another cloud or an emulator. For Azure it is that of the storage
                          account, for example `https://shop.blob.core.chinacloudapi.cn`. Default: the provider's public service.
                        maxLength: 300
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must be the URL of the service, starting with https:// or http://
                          rule: self.matches('^https?://[^/ ?#@]+(/[a-zA-Z0-9]*)?$')
                      prefix:
                        description: "Prefix of the object names, for example mysql/shop. Default: none."
                        maxLength: 512
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be path segments of letters, digits and _ . = -, separated by /, such as
                            mysql/shop
                          rule: self.matches('^/?([a-zA-Z0-9_][a-zA-Z0-9_.=-]*(/|$))+$')
                      secretName:
                        description: "Name of a Secret in this namespace with the key service-account.json, and optionally ca.crt. Default: workload identity."
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must consist of lower-case letters, digits, dashes and dots, with a letter or
                            digit at each end
                          rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                    required:
                    - bucket
                    type: object
                  image:
                    description: |-
                      MySQL image of the backup Jobs. Its version must be able to clone the servers. Default: the image of the
                      instances; required without them.
                    maxLength: 512
                    minLength: 1
                    pattern: ^\S+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be an image without spaces, such as mysql:8.4.10
                      rule: self.matches('^\\S+$')
                  maxRate:
                    description: "Bytes per second that a backup reads from its server, for example 50Mi; at least 1Mi. Default: no limit."
                    pattern: >-
                      a quantity such as 20Gi, 20G, 512Mi, 0.5 or 500m, without a B or a
                      space^|^[0-9]{0,20}\.?[0-9]{1,24}([eE][-+]?[0-9]{1,3})?$|^[0-9]{1,19}(\.[0-9]{1,9})?(m|k|M|G|T|P|Ki|Mi|Gi|Ti|Pi)?$
                    x-kubernetes-int-or-string: true
                  proxyUrl:
                    description: "URL of an HTTP proxy for the requests to the bucket, for example `http://proxy:3128`. Default: none."
                    maxLength: 300
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a URL that starts with https:// or http:// and has no path, such as
                        https://minio:9000
                      rule: >-
                        self.matches('^https?://([a-zA-Z0-9]([-a-zA-Z0-9.]*[a-zA-Z0-9])?|\\[[0-9a-fA-F:.]+\\])(:[0-9]{1,5})?/?$')
                  resources:
                    description: "CPU and memory of a backup Job, which runs mysqld. The memory sets the buffer pool of a restore test. Default: requests of 100m CPU and 512Mi of memory."
                    properties:
                      limits:
                        additionalProperties:
                          not:
                            maxLength: 0
                            maximum: 0.0
                            minLength: 1
                            minimum: 1.0
                          pattern: >-
                            a quantity such as 20Gi, 20G, 512Mi, 0.5 or 500m, without a B or a
                            space^|^[0-9]{0,20}\.?[0-9]{1,24}([eE][-+]?[0-9]{1,3})?$|^[0-9]{1,19}(\.[0-9]{1,9})?(m|k|M|G|T|P|Ki|Mi|Gi|Ti|Pi)?$
                          x-kubernetes-preserve-unknown-fields: true
                        description: |-
                          Limits by resource name, for example memory: 8Gi. Unless config sets innodb_buffer_pool_size, the buffer pool
                          follows the memory limit, or else the memory request.
                        maxProperties: 16
                        type: object
                      requests:
                        additionalProperties:
                          not:
                            maxLength: 0
                            maximum: 0.0
                            minLength: 1
                            minimum: 1.0
                          pattern: >-
                            a quantity such as 20Gi, 20G, 512Mi, 0.5 or 500m, without a B or a
                            space^|^[0-9]{0,20}\.?[0-9]{1,24}([eE][-+]?[0-9]{1,3})?$|^[0-9]{1,19}(\.[0-9]{1,9})?(m|k|M|G|T|P|Ki|Mi|Gi|Ti|Pi)?$
                          x-kubernetes-preserve-unknown-fields: true
                        description: "Requests by resource name, for example cpu: 0.5."
                        maxProperties: 16
                        type: object
                    type: object
                  restoreTimeLimit:
                    description: |-
                      Longest acceptable time for restoring the latest state, for example 4h. The alert BatonRestoreTooSlow fires when
                      status.backup.expectedRestoreTime is longer. Default: no limit.
                    maxLength: 20
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                        24h
                      rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
                  retention:
                    default:
                      minBackups: 2
                      window: 336h
                    description: Rules for deleting old backups and binary logs.
                    properties:
                      minBackups:
                        default: 2
                        description: "Number of the newest backups that are kept whatever their age. Default: 2."
                        maximum: 1000.0
                        minimum: 1.0
                        type: integer
                      window:
                        default: 336h
                        description: "Time before the newest backup within which every moment stays restorable. Default: 336h, which is 14 days."
                        maxLength: 20
                        pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                            24h
                          rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
                    type: object
                  s3:
                    description: Bucket on AWS S3 or on compatible storage, such as MinIO, Ceph or Garage.
                    properties:
                      bucket:
                        description: Name of an existing bucket.
                        maxLength: 63
                        minLength: 3
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be the name of a bucket in lower case, such as backups or s3://backups;
                            put a path into prefix
                          rule: self.matches('^(s3://)?[a-z0-9][-a-z0-9._]*[a-z0-9]/?$')
                      endpoint:
                        description: "URL of the S3 service without a path, for example `https://minio:9000`. Default: AWS."
                        maxLength: 300
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be a URL that starts with https:// or http:// and has no path, such as
                            https://minio:9000
                          rule: >-
                            self.matches('^https?://([a-zA-Z0-9]([-a-zA-Z0-9.]*[a-zA-Z0-9])?|\\[[0-9a-fA-F:.]+\\])(:[0-9]{1,5})?/?$')
                      prefix:
                        description: "Prefix of the object keys, for example mysql/shop. Default: none."
                        maxLength: 512
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be path segments of letters, digits and _ . = -, separated by /, such as
                            mysql/shop
                          rule: self.matches('^/?([a-zA-Z0-9_][a-zA-Z0-9_.=-]*(/|$))+$')
                      region:
                        description: "Region of the bucket. Default: us-east-1."
                        maxLength: 63
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must consist of lower-case letters, digits, dashes and dots, with a letter or
                            digit at each end
                          rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                      secretName:
                        description: |-
                          Name of a Secret in this namespace with the keys access-key-id and secret-access-key. Optional keys:
                          session-token, and ca.crt for a private CA. Default: workload identity.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must consist of lower-case letters, digits, dashes and dots, with a letter or
                            digit at each end
                          rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                    required:
                    - bucket
                    type: object
                  scratch:
                    default: {}
                    description: Temporary volume of a backup Job, which holds one copy of the data.
                    properties:
                      className:
                        description: "Name of the StorageClass. Default: that of the instances, or else the default class."
                        maxLength: 253
                        minLength: 1
                        type: string
                      size:
                        description: |-
                          Size, which must exceed the data by the redo log and 500Mi. Default: the largest size of the instances' volumes.
                          Without instances, the default is an emptyDir on the node's disk.
                        pattern: >-
                          a quantity such as 20Gi, 20G, 512Mi, 0.5 or 500m, without a B or a
                          space^|^[0-9]{0,20}\.?[0-9]{1,24}([eE][-+]?[0-9]{1,3})?$|^[0-9]{1,19}(\.[0-9]{1,9})?(m|k|M|G|T|P|Ki|Mi|Gi|Ti|Pi)?$
                        x-kubernetes-int-or-string: true
                    type: object
                  serviceAccountName:
                    description: |-
                      ServiceAccount in this namespace for the pods that use the repository. Without a secretName, they log in to the
                      bucket with its workload identity. Default: none.
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must consist of lower-case letters, digits, dashes and dots, with a letter or
                        digit at each end
                      rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                  unencrypted:
                    description: |-
                      If true, backups and binary logs are stored without encryption. A bucket needs either this or encryption.
                      Default: false.
                    type: boolean
                  volume:
                    description: >-
                      PersistentVolumeClaim in this namespace. It is deleted with the namespace, so
                      prefer a bucket.
                    properties:
                      claimName:
                        description: |-
                          Name of the PersistentVolumeClaim. Several pods mount it at once, so it needs the access mode ReadWriteMany
                          unless all of them run on one node.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must consist of lower-case letters, digits, dashes and dots, with a letter or
                            digit at each end
                          rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                      prefix:
                        description: "Directory on the volume, for example mysql/shop. Default: none."
                        maxLength: 512
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be path segments of letters, digits and _ . = -, separated by /, such as
                            mysql/shop
                          rule: self.matches('^/?([a-zA-Z0-9_][a-zA-Z0-9_.=-]*(/|$))+$')
                    required:
                    - claimName
                    type: object
                type: object
                x-kubernetes-validations:
                - message: exactly one of s3, gcs, azure and volume must be set
                  rule: "[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(x, x)"
                - message: "the repository needs credentials: set its secretName, or serviceAccountName for workload identity"
                  rule: >-
                    has(self.serviceAccountName) || has(self.volume) || has(self.s3) &&
                    has(self.s3.secretName) || has(self.gcs) && has(self.gcs.secretName) || has(self.azure) &&
                    has(self.azure.secretName)
                - message: backUpNearLimit needs restoreTimeLimit
                  rule: "!has(self.backUpNearLimit) || !self.backUpNearLimit || has(self.restoreTimeLimit)"
                - message: "encryption and unencrypted: true contradict each other; remove one"
                  rule: "!has(self.encryption) || !has(self.unencrypted) || !self.unencrypted"
                - message: "backups would reach the bucket in clear text; add one line to spec.backup: `encryption: {secretName: NAME}` for an age key, or `unencrypted: true`. Earlier backups without encryption can be restored with either"
                  optionalOldSelf: true
                  rule: "!(!has(self.volume) && !has(self.encryption) && !(has(self.unencrypted) && self.unencrypted)) || oldSelf.hasValue() && !has(oldSelf.value().volume) && !has(oldSelf.value().encryption) && !(has(oldSelf.value().unencrypted) && oldSelf.value().unencrypted)"
              clusterName:
                description: |-
                  Name of the cluster in hook variables and in the orchestrator-compatible API. Must be unique in the namespace: a
                  second MysqlCluster with the same name is not managed and reports DuplicateClusterName. Default: the result of
                  queries.clusterName, or else metadata.name.
                maxLength: 63
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: >-
                    clusterName must consist of letters, digits, dots, underscores and dashes, and
                    start and end with a letter or digit
                  rule: self.matches('^[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?$')
              credentials:
                description: |-
                  MySQL accounts for Baton's connections and for replication. Required with servers or podSelector. With instances
                  alone, Baton generates the accounts.
                properties:
                  secretName:
                    description: |-
                      Name of a Secret in this namespace with the keys username and password of Baton's MySQL account. The optional
                      keys replication-username and replication-password set the account that Baton configures on replicas. Without
                      them, replicas keep their current account. Changes to the Secret take effect within seconds.
                    maxLength: 253
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: secretName must be the name of a Secret in this namespace
                      rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                required:
                - secretName
                type: object
              detection:
                default:
                  writeCanary: "Off"
                description: "Failure detection settings: probe intervals, timeouts and replication heartbeats."
                properties:
                  heartbeatInterval:
                    description: |-
                      Replication heartbeat interval (SOURCE_HEARTBEAT_PERIOD), from 100ms to 60s. Baton sets it when it repoints a
                      replica that has none, and on the primary's replicas if replicationSettings is Enforce. Default by tier: Fast
                      100ms, Standard 500ms, Relaxed 2s.
                    maxLength: 20
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                        24h
                      rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
                    - message: heartbeatInterval must be from 100ms to 60s
                      rule: >-
                        self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$') && duration(self) >=
                        duration('100ms') && duration(self) <= duration('60s')
                  replicationSettings:
                    description: |-
                      Handling of replica settings that delay the detection of a hung primary. Report: Baton reports them as
                      DetectionDefeated. Enforce: Baton sets SOURCE_HEARTBEAT_PERIOD, SOURCE_CONNECT_RETRY and replica_net_timeout on
                      the primary's replicas. Default: Enforce, or Report for existing servers with durability.mode AsFound or
                      failover.mode DetectOnly.
                    enum:
                    - Report
                    - Enforce
                    type: string
                  stallAfter:
                    description: |-
                      Time for which commits must hang on a reachable primary before Baton may fail over (see
                      failover.stalledPrimary), from 2s to 10m. Baton waits at least 30s on servers that do not count their binary log
                      writes (MariaDB, or performance_schema off). Default: 5s.
                    maxLength: 20
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                        24h
                      rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
                    - message: stallAfter must be from 2s to 10m
                      rule: >-
                        self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$') && duration(self) >=
                        duration('2s') && duration(self) <= duration('10m')
                  tier:
                    description: |-
                      Preset for probe timing. Fast: probes every 100ms, with a 300ms timeout. Standard: probes the primary
                      every 500ms and replicas every 1s, with a 500ms timeout. Relaxed: probes every 1s, with a 2s timeout. Default:
                      Standard, or Fast with instances alone.
                    enum:
                    - Fast
                    - Standard
                    - Relaxed
                    type: string
                  writeCanary:
                    default: "Off"
                    description: |-
                      Enabled: Baton commits a row to the table baton.canary on the primary every second, one commit at a time. This
                      detects hanging commits even when no client writes. Disabled: no canary writes. On and Off are synonyms that
                      need quotes in YAML. Default: Off.
                    enum:
                    - "Off"
                    - "On"
                    - Disabled
                    - Enabled
                    type: string
                type: object
              discovery:
                default:
                  addresses: AsReported
                  follow: true
                  from: ProcessList
                description: Discovery of servers that are not listed in servers or selected by podSelector.
                properties:
                  addresses:
                    default: AsReported
                    description: |-
                      AsReported (default): Baton uses addresses as the servers report them. Resolve, which would resolve host names
                      to IP addresses, is not implemented and is rejected.
                    enum:
                    - AsReported
                    - Resolve
                    type: string
                  follow:
                    default: true
                    description: |-
                      If true (default), Baton recursively adds the sources and replicas of the listed servers or selected pods to the
                      cluster.
                    type: boolean
                  from:
                    default: ProcessList
                    description: |-
                      Method for finding a server's replicas. ProcessList (default): reads the Binlog Dump threads and assumes
                      spec.port. ReplicaHosts: reads SHOW REPLICAS, which needs report_host on the replicas. Use ReplicaHosts if ports
                      differ.
                    enum:
                    - ProcessList
                    - ReplicaHosts
                    type: string
                  ignore:
                    description: >-
                      Regular expressions matched against host:port. Discovery skips servers that
                      match one.
                    items:
                      maxLength: 256
                      minLength: 1
                      type: string
                    maxItems: 64
                    type: array
                  networks:
                    description: |-
                      Networks to which discovery is limited, for example 10.20.0.0/16 or 2001:db8::/32. Baton does not send its
                      password to a discovered server outside them, and a discovered host name must resolve into them. Listed servers
                      and selected pods are exempt. Default: the listed servers, those that Baton found at its first contact with the
                      cluster, and their subnets (/24 for IPv4, /64 for IPv6).
                    items:
                      maxLength: 64
                      minLength: 1
                      type: string
                    maxItems: 64
                    type: array
                type: object
              domain:
                description: |-
                  DNS name that applications use to reach the primary, for example shop.db.example. Baton passes it to hooks and
                  uses it as the default for routing.dns.name, but does not connect to it.
                maxLength: 253
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: domain must be a DNS name
                  rule: >-
                    self.matches('^[A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9])?([.][A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9])?)*[.]?$')
              durability:
                default: {}
                description: >-
                  Semi-synchronous replication settings, which decide whether a confirmed commit
                  survives the loss of the primary.
                properties:
                  acks:
                    description: |-
                      Number of replicas that must send a semi-sync ACK before a commit is confirmed to the client. Requires mode
                      SemiSync. Default: 1.
                    maximum: 64.0
                    minimum: 1.0
                    type: integer
                  mode:
                    description: |-
                      Auto: Baton keeps lossless semi-sync on whenever a replica can send ACKs, lets writes go on when none can, and
                      fails over only if no confirmed commit is lost. It does so only while failover.mode is Automatic. SemiSync: commits
                      always wait for acks replicas. AsFound: Baton does not change semi-sync, and a failover may lose the last commits.
                      One or two instances with AsFound replicate asynchronously. Default: Auto, or with instances alone AsFound for one
                      and SemiSync from three on.
                    enum:
                    - Auto
                    - AsFound
                    - SemiSync
                    type: string
                  zones:
                    description: |-
                      Number of zones, including the primary's, that must have a transaction before its commit is confirmed to the
                      client. At most acks + 1. Requires mode SemiSync. Default: 1.
                    maximum: 16.0
                    minimum: 1.0
                    type: integer
                type: object
                x-kubernetes-validations:
                - message: "durability.zones must be at most durability.acks + 1: one zone per semi-sync ACK, plus the primary's zone"
                  rule: "!has(self.zones) || self.zones <= (has(self.acks) ? self.acks : 1) + 1"
              failover:
                default:
                  blockPeriod: 1h
                  detachLost: true
                  executor: Operator
                  keepRecords: 20
                  mode: Automatic
                  oldPrimary: Rejoin
                  priority: 0
                  rebuildTimeout: 1h
                  stalledPrimary: Automatic
                description: "Failover policy: which failures Baton recovers from automatically, and how it handles the old primary."
                properties:
                  blockPeriod:
                    default: 1h
                    description: |-
                      Cooldown from the start of a failover, during which Baton starts no other automatic failover. Acknowledging the
                      failover (kubectl baton ack) ends it. Exceptions: a new primary that refuses connections is still replaced, up
                      to three failovers per period, and so is one that stalls after a failover for a dead primary, or the reverse.
                      Default: 1h.
                    maxLength: 20
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                        24h
                      rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
                  dataLoss:
                    description: Policy for a failover that may lose confirmed commits.
                    enum:
                    - Refuse
                    - Accept
                    type: string
                  detachLost:
                    default: true
                    description: |-
                      If true (default), replicas that cannot replicate from the new primary keep their receiver threads stopped and
                      are listed in status.lostReplicas of the MysqlFailover. This version rejects false.
                    type: boolean
                  executor:
                    default: Operator
                    description: |-
                      Process that executes a failover. Operator (default): the operator promotes the new primary, and a Job does the
                      remaining steps if Jobs are enabled and fewer than three failovers run at once. Job: a Job executes the whole
                      failover, so without a waiting Job the outage includes the start of its pod. The operator takes over if the Job
                      does not start within 10s or dies.
                    enum:
                    - Operator
                    - Job
                    type: string
                  export:
                    description: |-
                      Destination for errant transactions found on a former primary or a replica. A Job exports them as a binary log
                      with a JSON manifest. Set either volumeClaimName or s3. If unset, the transactions stay only on that server, and
                      status.quarantined lists commands to save them. An instance then exports them to its own volume.
                    properties:
                      encryption:
                        description: "Key that encrypts the exported binary log. Default: that of spec.backup, if it has one."
                        properties:
                          secretName:
                            description: |-
                              Name of a Secret in this namespace whose key identity holds the output of age-keygen. With several keys, the
                              first encrypts and all decrypt. Keep a copy outside Kubernetes: without it, the data cannot be read.
                            maxLength: 253
                            minLength: 1
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                must consist of lower-case letters, digits, dashes and dots, with a letter or
                                digit at each end
                              rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                        required:
                        - secretName
                        type: object
                      s3:
                        description: >-
                          Bucket to export to, on AWS S3 or compatible storage such as MinIO, Ceph or
                          Garage.
                        properties:
                          bucket:
                            description: Name of an existing bucket.
                            maxLength: 63
                            minLength: 3
                            type: string
                            x-kubernetes-validations:
                            - message: "export.s3.bucket must be the name of a bucket: lower-case letters, digits, hyphens and dots; put a path into prefix"
                              rule: >-
                                self.matches('^(s3://)?[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/?$')
                          endpoint:
                            description: "URL of the S3 service without a path, for example `https://minio:9000`. Default: AWS."
                            maxLength: 300
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: export.s3.endpoint must be a URL like https://host:port, without a path
                              rule: >-
                                self.matches('^https?://([a-zA-Z0-9]([-a-zA-Z0-9.]*[a-zA-Z0-9])?|\\[[0-9a-fA-F:.]+\\])(:[0-9]{1,5})?/?$')
                          prefix:
                            description: "Prefix of the object keys, for example mysql/shop. Default: none."
                            maxLength: 512
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                export.s3.prefix must be path segments of letters, digits and _ . = -,
                                separated by /
                              rule: self.matches('^/?([a-zA-Z0-9_][a-zA-Z0-9_.=-]*(/|$))+$')
                          region:
                            default: us-east-1
                            description: "Region of the bucket. Default: us-east-1."
                            maxLength: 63
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: export.s3.region must be the name of a region, like eu-central-1
                              rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                          secretName:
                            description: |-
                              Name of a Secret in this namespace with the keys access-key-id and secret-access-key. Optional keys:
                              session-token, and ca.crt for a private CA. The export Job reads the Secret when it starts.
                            maxLength: 253
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: export.s3.secretName must be the name of a Secret in this namespace
                              rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                        required:
                        - bucket
                        - secretName
                        type: object
                      unencrypted:
                        description: |-
                          If true, the export is not encrypted, even if spec.backup has a key. A bucket needs either this or a key.
                          Default: false.
                        type: boolean
                      volumeClaimName:
                        description: |-
                          Name of a PersistentVolumeClaim in this namespace to export to. The export Job writes as user and group 65532,
                          unless the operator is configured with another security context for Jobs.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            export.volumeClaimName must be the name of a PersistentVolumeClaim in this
                            namespace
                          rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                    type: object
                    x-kubernetes-validations:
                    - message: failover.export must have exactly one of volumeClaimName and s3
                      rule: has(self.volumeClaimName) != has(self.s3)
                    - message: "encryption and unencrypted: true contradict each other; remove one"
                      rule: "!has(self.encryption) || !has(self.unencrypted) || !self.unencrypted"
                  intermediate:
                    description: |-
                      Handling of a failed intermediate primary, which is a replica that has replicas of its own. Automatic: Baton
                      moves its replicas to another source. DetectOnly: Baton only reports the failure. Default: the value of mode.
                    enum:
                    - Automatic
                    - DetectOnly
                    type: string
                  keepRecords:
                    default: 20
                    description: |-
                      Number of finished MysqlFailover objects to keep. The limit applies separately to recoveries of intermediate
                      primaries, and to MysqlSwitchover and MysqlOperation objects created with generateName. A failover whose
                      cooldown is still running is never deleted. Default: 20.
                    maximum: 1000.0
                    minimum: 1.0
                    type: integer
                  mode:
                    default: Automatic
                    description: |-
                      Automatic (default): Baton promotes a replica when the primary fails. DetectOnly: Baton only reports the
                      failure. You can still force a failover.
                    enum:
                    - Automatic
                    - DetectOnly
                    type: string
                  oldPrimary:
                    default: Rejoin
                    description: |-
                      Handling of the old primary after a failover. Rejoin (default): Baton fences it (offline_mode, super_read_only)
                      and makes it a replica unless it has errant transactions. Fence: Baton only fences it. Leave: Baton does
                      neither.
                    enum:
                    - Rejoin
                    - Fence
                    - Leave
                    type: string
                  priority:
                    default: 0
                    description: |-
                      Priority among the clusters of this namespace when more of them need a failover than the operator runs
                      concurrently. Higher values start first, but a cluster that has waited for 10s precedes all priorities. Default:
                      0.
                    maximum: 1000.0
                    minimum: 0.0
                    type: integer
                  readOnlyPrimary:
                    description: |-
                      Handling of a read-only primary. Baton makes it writable only if it has every confirmed commit. AfterRestart: only
                      if it has been read-only since it started. Automatic: whatever has made it read-only, at most once per blockPeriod
                      unless it is an instance. DetectOnly: Baton only reports it. Default: AfterRestart, or DetectOnly if mode is
                      DetectOnly, or Automatic with instances alone.
                    enum:
                    - Automatic
                    - AfterRestart
                    - DetectOnly
                    type: string
                  rebuild:
                    description: |-
                      Handling of an old primary with errant transactions. Never: you rebuild it. Clone: Baton overwrites
                      its data with CLONE INSTANCE (MySQL 8.0.27 or newer) and makes it a replica, but only after the transactions are
                      exported and proven never to have been confirmed to a client. Clone requires oldPrimary Rejoin, and export
                      unless the server is an instance. Default: Never, or Clone with instances alone.
                    enum:
                    - Never
                    - Clone
                    type: string
                  rebuildTimeout:
                    default: 1h
                    description: |-
                      Time for which the CLONE INSTANCE of a rebuild may copy nothing, from 1m to 168h. After it, Baton aborts the clone, and
                      you must rebuild an existing server manually. Default: 1h.
                    maxLength: 20
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                        24h
                      rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
                    - message: failover.rebuildTimeout must be from 1m to 168h
                      rule: >-
                        self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$') && duration(self) >=
                        duration('1m') && duration(self) <= duration('168h')
                  stalledPrimary:
                    default: Automatic
                    description: |-
                      Handling of a reachable primary whose commits hang, for example on a full or stalled disk. Automatic (default):
                      Baton fails over after detection.stallAfter, provided that mode is Automatic too. DetectOnly: Baton only reports
                      the stall.
                    enum:
                    - Automatic
                    - DetectOnly
                    type: string
                type: object
              hooks:
                description: |-
                  Hooks that run as Kubernetes Jobs before or after a failover or switchover. Requires jobs.enabled in the Helm
                  chart.
                items:
                  description: "A hook: the events that trigger it, and exactly one of http, sql, dns, job and podTemplateName."
                  properties:
                    dns:
                      description: >-
                        Points a DNS name at the new primary. Only for the events PostPrimaryFailover
                        and PostSwitchover.
                      properties:
                        rfc2136:
                          description: Dynamic DNS update (RFC 2136) to send. In a hook, its name field is required.
                          properties:
                            name:
                              description: |-
                                DNS name to point at the primary, for example shop.db.example. Required in a hook. In routing.dns, the default
                                is spec.domain.
                              maxLength: 253
                              minLength: 1
                              type: string
                            server:
                              description: Address of the DNS server, as host:port. Updates are sent over TCP.
                              maxLength: 262
                              minLength: 1
                              type: string
                            tsigSecretName:
                              description: |-
                                Name of a Secret in this namespace with the TSIG key that signs updates. Its keys are name, algorithm
                                (hmac-sha256, hmac-sha384 or hmac-sha512) and secret (Base64).
                              maxLength: 253
                              minLength: 1
                              type: string
                            ttl:
                              default: 5s
                              description: "TTL of the DNS record. Default: 5s."
                              maxLength: 20
                              pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                              type: string
                              x-kubernetes-validations:
                              - message: >-
                                  must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                                  24h
                                rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
                            zone:
                              description: DNS zone to update, for example db.example.
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - server
                          - zone
                          type: object
                      required:
                      - rfc2136
                      type: object
                    events:
                      description: |-
                        Events that trigger the hook. OnFailureDetection: Baton detected a failure. PreFailover, PreSwitchover: before
                        any server is changed. PostPrimaryFailover: clients are routed to the new primary. PostIntermediateFailover: the
                        replicas of a failed intermediate primary were moved. PostFailover: a failover or switchover completed.
                        PostSwitchover: a switchover completed. PostUnsuccessfulFailover: a failover or switchover failed, was refused
                        or was rolled back.
                      items:
                        description: An event that triggers hooks.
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
                      maxItems: 8
                      minItems: 1
                      type: array
                    failurePolicy:
                      default: Ignore
                      description: |-
                        Abort: Baton waits for the hook on PreFailover and PreSwitchover, and refuses the failover or switchover if the
                        hook fails. Ignore (default): Baton does not wait, and only reports a failure.
                      enum:
                      - Abort
                      - Ignore
                      type: string
                    http:
                      description: Sends an HTTP request. The hook fails unless the response status is 2xx.
                      properties:
                        body:
                          description: |-
                            Request body. $(NAME) is replaced by the hook variable NAME. Default: all hook variables as JSON, or no body for
                            GET.
                          maxLength: 16384
                          type: string
                        expect:
                          description: "Regular expression that the body of the response must match, for example \"errcode\":\\s*0. Default: any body."
                          maxLength: 1024
                          minLength: 1
                          type: string
                        headers:
                          additionalProperties:
                            type: string
                          description: Request headers. $(NAME) in a value is replaced by the hook variable NAME.
                          maxProperties: 32
                          type: object
                        method:
                          default: POST
                          description: "HTTP method: GET, POST (default), PUT, PATCH or DELETE."
                          pattern: ^(GET|POST|PUT|PATCH|DELETE)$
                          type: string
                          x-kubernetes-validations:
                          - message: must be GET, POST, PUT, PATCH or DELETE, in upper case
                            rule: self in ['GET', 'POST', 'PUT', 'PATCH', 'DELETE']
                        secretName:
                          description: |-
                            Name of a Secret in this namespace. Its entries are sent as headers, unless the request uses $(secret.KEY). The
                            key ca.crt is not sent: it holds the only CA to trust.
                          maxLength: 253
                          minLength: 1
                          type: string
                        url:
                          description: |-
                            URL of the request. $(NAME) is replaced by the hook variable NAME, for example $(BATON_CLUSTER).
                            $(secret.KEY) is replaced by a key of secretName, also in headers and body. It can hold the whole URL.
                          maxLength: 2048
                          minLength: 1
                          pattern: ^(https?://|[$][(]secret[.])
                          type: string
                          x-kubernetes-validations:
                          - message: must be a URL that starts with https:// or http://, or with $(secret.KEY)
                            rule: self.matches('^(https?://|[$][(]secret[.])')
                      required:
                      - url
                      type: object
                    job:
                      description: >-
                        Runs a container, with the hook variables in its environment. The hook fails on
                        a non-zero exit code.
                      properties:
                        args:
                          description: Arguments to the entrypoint.
                          items:
                            maxLength: 4096
                            type: string
                          maxItems: 64
                          type: array
                        command:
                          description: "Entrypoint of the container. Default: the image's entrypoint."
                          items:
                            maxLength: 4096
                            type: string
                          maxItems: 64
                          type: array
                        env:
                          description: Environment variables in addition to the hook variables.
                          items:
                            description: EnvVar represents an environment variable present in a Container.
                            properties:
                              name:
                                description: >-
                                  Name of the environment variable. May consist of any printable ASCII characters
                                  except '='.
                                type: string
                              value:
                                description: "Variable references $(VAR_NAME) are expanded using the previously defined environment variables in the container and any service environment variables. If a variable cannot be resolved, the reference in the input string will be unchanged. Double $$ are reduced to a single $, which allows for escaping the $(VAR_NAME) syntax: i.e. \"$$(VAR_NAME)\" will produce the string literal \"$(VAR_NAME)\". Escaped references will never be expanded, regardless of whether the variable exists or not. Defaults to \"\"."
                                type: string
                              valueFrom:
                                description: >-
                                  Source for the environment variable's value. Cannot be used if value is not
                                  empty.
                                properties:
                                  configMapKeyRef:
                                    description: Selects a key of a ConfigMap.
                                    properties:
                                      key:
                                        description: >-
                                          The key to select from the ConfigMap's Data field. Keys in the BinaryData field
                                          are not currently propagated to container env vars.
                                        type: string
                                      name:
                                        description: "Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names"
                                        type: string
                                      optional:
                                        description: Specify whether the ConfigMap or its key must be defined
                                        type: boolean
                                    required:
                                    - key
                                    - name
                                    type: object
                                  fieldRef:
                                    description: "Selects a field of the pod: supports metadata.name, metadata.namespace, `metadata.labels['<KEY>']`, `metadata.annotations['<KEY>']`, spec.nodeName, spec.serviceAccountName, status.hostIP, status.podIP, status.podIPs."
                                    properties:
                                      apiVersion:
                                        description: Version of the schema the FieldPath is written in terms of, defaults to "v1".
                                        type: string
                                      fieldPath:
                                        description: Path of the field to select in the specified API version.
                                        type: string
                                    required:
                                    - fieldPath
                                    type: object
                                  fileKeyRef:
                                    description: >-
                                      FileKeyRef selects a key of the env file. Requires the EnvFiles feature gate to
                                      be enabled.
                                    properties:
                                      key:
                                        description: >-
                                          The key within the env file. An invalid key will prevent the pod from starting.
                                          The keys defined within a source may consist of any printable ASCII characters
                                          except '='. During Alpha stage of the EnvFiles feature gate, the key size is
                                          limited to 128 characters.
                                        type: string
                                      optional:
                                        description: |-
                                          Specify whether the file or its key must be defined. If the file or key does not exist, then the env var is not published. If optional is set to true and the specified key does not exist, the environment variable will not be set in the Pod's containers.

                                          If optional is set to false and the specified key does not exist, an error will be returned during Pod creation.
                                        type: boolean
                                      path:
                                        description: >-
                                          The path within the volume from which to select the file. Must be relative and
                                          may not contain the '..' path or start with '..'.
                                        type: string
                                      volumeName:
                                        description: The name of the volume mount containing the env file.
                                        type: string
                                    required:
                                    - key
                                    - path
                                    - volumeName
                                    type: object
                                  resourceFieldRef:
                                    description: "Selects a resource of the container: only resources limits and requests (limits.cpu, limits.memory, limits.ephemeral-storage, requests.cpu, requests.memory and requests.ephemeral-storage) are currently supported."
                                    properties:
                                      containerName:
                                        description: "Container name: required for volumes, optional for env vars"
                                        type: string
                                      divisor:
                                        description: Specifies the output format of the exposed resources, defaults to "1"
                                        x-kubernetes-int-or-string: true
                                      resource:
                                        description: "Required: resource to select"
                                        type: string
                                    required:
                                    - resource
                                    type: object
                                  secretKeyRef:
                                    description: Selects a key of a secret in the pod's namespace
                                    properties:
                                      key:
                                        description: The key of the secret to select from.  Must be a valid secret key.
                                        type: string
                                      name:
                                        description: "Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names"
                                        type: string
                                      optional:
                                        description: Specify whether the Secret or its key must be defined
                                        type: boolean
                                    required:
                                    - key
                                    - name
                                    type: object
                                type: object
                            required:
                            - name
                            type: object
                          maxItems: 64
                          type: array
                        envFrom:
                          description: Secrets and ConfigMaps to read environment variables from.
                          items:
                            description: EnvFromSource represents the source of a set of ConfigMaps or Secrets
                            properties:
                              configMapRef:
                                description: The ConfigMap to select from
                                properties:
                                  name:
                                    description: "Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names"
                                    type: string
                                  optional:
                                    description: Specify whether the ConfigMap must be defined
                                    type: boolean
                                required:
                                - name
                                type: object
                              prefix:
                                description: >-
                                  Optional text to prepend to the name of each environment variable. May consist
                                  of any printable ASCII characters except '='.
                                type: string
                              secretRef:
                                description: The Secret to select from
                                properties:
                                  name:
                                    description: "Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names"
                                    type: string
                                  optional:
                                    description: Specify whether the Secret must be defined
                                    type: boolean
                                required:
                                - name
                                type: object
                            type: object
                          maxItems: 16
                          type: array
                        image:
                          description: Container image.
                          maxLength: 512
                          minLength: 1
                          type: string
                        serviceAccountName:
                          description: ServiceAccount of the pod. If unset, no API token is mounted.
                          maxLength: 253
                          minLength: 1
                          type: string
                      required:
                      - image
                      type: object
                    name:
                      description: Name of the hook, unique in this MysqlCluster.
                      maxLength: 40
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                      x-kubernetes-validations:
                      - message: >-
                          must consist of lower-case letters, digits and dashes, with a letter or digit
                          at each end
                        rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                    "on":
                      description: |-
                        Alias of events. Prefer events: this key needs quotes in YAML ("on"), because kubectl and Helm read an unquoted
                        on as true.
                      items:
                        description: An event that triggers hooks.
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
                      maxItems: 8
                      minItems: 1
                      type: array
                    oncePerHost:
                      description: |-
                        If true, and the primaries of several clusters in this namespace fail on one host, only one of the hooks with
                        this name runs for each event. Use it for messages. Default: false.
                      type: boolean
                    podTemplateName:
                      description: Name of a PodTemplate in this namespace to run as the hook.
                      maxLength: 253
                      minLength: 1
                      type: string
                    prestart:
                      description: |-
                        If true, the pod of a job or podTemplateName hook is started in advance, and runs the command for each event.
                        Needs the chart value jobs.waiting. Default: false.
                      type: boolean
                    retries:
                      default: 0
                      description: "Number of retries after a failed attempt. Default: 0."
                      maximum: 10.0
                      minimum: 0.0
                      type: integer
                    sql:
                      description: Runs one SQL statement on a MySQL or MariaDB server of your choice.
                      properties:
                        params:
                          description: >-
                            Hook variables to bind to the ? placeholders, in order, for example
                            BATON_NEW_PRIMARY.
                          items:
                            maxLength: 64
                            minLength: 1
                            type: string
                          maxItems: 32
                          type: array
                        secretName:
                          description: |-
                            Name of a Secret in this namespace with the keys host, port, username, password and database. With the optional
                            key ca.crt, TLS is required and verified.
                          maxLength: 253
                          minLength: 1
                          type: string
                        statement:
                          description: |-
                            SQL statement, with a ? placeholder for each parameter. The hook fails if a row of the result has a column named
                            veto that is not NULL, empty or 0. That value is the message.
                          maxLength: 16384
                          minLength: 1
                          type: string
                      required:
                      - secretName
                      - statement
                      type: object
                    timeout:
                      default: 1m
                      description: |-
                        Time limit for one attempt, after which the attempt fails. If a failover or switchover waits for the hook
                        (failurePolicy Abort), the limit covers pod startup and all retries too. Default: 1m.
                      maxLength: 20
                      pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                      type: string
                      x-kubernetes-validations:
                      - message: >-
                          must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                          24h
                        rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
                    wait:
                      default: true
                      description: >-
                        If true (default), later hooks of the same event start only after this one has
                        finished.
                      type: boolean
                    whenUnreachable:
                      description: |-
                        Effect of a failed hook, or of a service that does not answer an http or sql hook. For whenUnreachable, the default
                        is Abort, which fails the hook. Ignore lets it pass.
                      enum:
                      - Abort
                      - Ignore
                      type: string
                  required:
                  - name
                  type: object
                  x-kubernetes-validations:
                  - message: a hook must have exactly one of http, sql, dns, job and podTemplateName
                    rule: "[has(self.http), has(self.sql), has(self.dns), has(self.job), has(self.podTemplateName)].filter(given, given).size() == 1"
                  - message: >-
                      a hook must have exactly one of events and on; prefer events, because YAML
                      reads an unquoted on as true
                    rule: has(self.events) != has(self.on)
                  - message: >-
                      a dns hook must set dns.rfc2136.name, and may run only on PostPrimaryFailover
                      and PostSwitchover, because other events have no new primary
                    rule: "!has(self.dns) || has(self.dns.rfc2136.name) && (!has(self.on) || self.on.all(event, event in ['PostPrimaryFailover', 'PostSwitchover'])) && (!has(self.events) || self.events.all(event, event in ['PostPrimaryFailover', 'PostSwitchover']))"
                  - message: whenUnreachable applies only to http and sql hooks
                    rule: "!has(self.whenUnreachable) || has(self.http) || has(self.sql)"
                  - message: >-
                      prestart needs job.command or podTemplateName; http, sql and dns hooks use a
                      waiting Job without it
                    rule: "!has(self.prestart) || !self.prestart || has(self.podTemplateName) || has(self.job) && has(self.job.command)"
                  - message: >-
                      oncePerHost is not allowed with failurePolicy Abort or with dns, because each
                      cluster needs such a hook
                    rule: "!has(self.oncePerHost) || !self.oncePerHost || !has(self.dns) && (!has(self.failurePolicy) || self.failurePolicy != 'Abort')"
                maxItems: 32
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              import:
                description: |-
                  Copies a running MySQL server that Baton cannot clone, such as RDS, and follows it until promote is set. It can
                  only be set on a new cluster, and requires instances.
                properties:
                  acceptDataLoss:
                    description: "If true, promote waits neither for the source nor for the comparison. Default: false."
                    type: boolean
                  allowPlaintext:
                    description: "If true, the connections need not use TLS, unless the Secret has ca.crt. Default: false."
                    type: boolean
                  dryRun:
                    description: |-
                      If true, Baton checks the source and tries all its definitions, accounts and grants, but reads no row. The result is
                      in the condition StandbyReady and in status.standby.findings. No effect after the copy. Default: false.
                    type: boolean
                  host:
                    description: Host name or IP address, which the instances must be able to reach.
                    maxLength: 253
                    minLength: 1
                    type: string
                  maxLag:
                    description: "Lag above which the condition StandbyReady is false. Default: 2m."
                    maxLength: 20
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                        24h
                      rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
                  port:
                    default: 3306
                    description: "TCP port. Default: 3306."
                    maximum: 65535.0
                    minimum: 1.0
                    type: integer
                  promote:
                    description: |-
                      If true, the cluster becomes writable once the data has been compared, the source is read-only and all of its
                      transactions have arrived. That ends the import for good. Default: false.
                    type: boolean
                  secretName:
                    description: |-
                      Name of a Secret in this namespace with the keys username and password. With the key ca.crt, the server's
                      certificate must be signed by one of its CAs and match the host.
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must consist of lower-case letters, digits, dashes and dots, with a letter or
                        digit at each end
                      rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                  skipDatabases:
                    description: |-
                      Databases that are neither copied nor followed. After a change, the data is compared again. A database that
                      is removed from the list needs a new copy, and one that is added keeps the rows that it has.
                    items:
                      maxLength: 64
                      minLength: 1
                      type: string
                    maxItems: 256
                    type: array
                  skipGtids:
                    description: |-
                      GTID set of transactions that are skipped if they cannot be applied. After a change, the data is compared again,
                      and nothing is skipped after that comparison. Default: none.
                    maxLength: 4096
                    minLength: 38
                    type: string
                  tlsName:
                    description: |-
                      Name in the server's certificate, if that is not host, for example shop.prod.svc. Replication then verifies only
                      the CA.
                    maxLength: 253
                    minLength: 1
                    type: string
                  workers:
                    description: "Number of sessions that copy and compare in parallel. Default: 4."
                    maximum: 64.0
                    minimum: 1.0
                    type: integer
                  writersStopped:
                    description: |-
                      If true, you declare that no client writes to the source or to a server that it replicates from. promote then does
                      not need read_only, and ignores the sessions of privileged accounts. All other checks stay. Default: false.
                    type: boolean
                required:
                - host
                - secretName
                type: object
              instances:
                description: |-
                  MySQL servers that Baton creates and runs. Beside servers or podSelector, the instances join those servers as
                  replicas, so that a switchover can move the database into Kubernetes. Requires instances.enabled in the Helm
                  chart.
                properties:
                  certificateSecretName:
                    description: |-
                      Name of a Secret in this namespace with the servers' certificate: tls.crt, tls.key and ca.crt. The certificate
                      must be valid for *.NAME-instances.NAMESPACE.svc. Default: Baton creates a CA and renews the certificate.
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must consist of lower-case letters, digits, dashes and dots, with a letter or
                        digit at each end
                      rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                  config:
                    additionalProperties:
                      nullable: true
                      x-kubernetes-preserve-unknown-fields: true
                    description: |-
                      MySQL options as in the mysqld section of my.cnf, for example max_connections: 500. Baton validates a change,
                      applies it with SET GLOBAL where MySQL allows that, and otherwise starts a rolling restart. Options that
                      replication and fencing depend on are refused.
                    maxProperties: 256
                    type: object
                  count:
                    default: 3
                    description: |-
                      Number of servers, from 1 to 32. kubectl scale changes it. One server is not highly available. Two get
                      durability.mode Auto. Default: 3.
                    maximum: 32.0
                    minimum: 0.0
                    type: integer
                    x-kubernetes-validations:
                    - message: >-
                        count must be at least 1; to stop all servers and keep their data, set
                        instances.stopped to true
                      rule: self >= 1
                  image:
                    description: |-
                      Image with MySQL 8.0.27 or newer, for example mysql:8.4. It needs mysqld and the clone and semi-sync plugins.
                      Its entrypoint and configuration files are not used. A change starts a rolling update.
                    maxLength: 512
                    minLength: 1
                    pattern: ^\S+$
                    type: string
                    x-kubernetes-validations:
                    - message: must be an image without spaces, such as mysql:8.4.10
                      rule: self.matches('^\\S+$')
                  initSql:
                    description: |-
                      SQL scripts that run once, in order, when Baton creates the empty database and before any client can connect. If
                      one fails, Baton reports the line and starts again from an empty database. They have no effect on a cluster that
                      has data or is restored. At most 4 MiB in total, which may be compressed with gzip or zstd.
                    items:
                      description: SQL in a ConfigMap or a Secret. Set either configMapName or secretName.
                      properties:
                        configMapName:
                          description: Name of a ConfigMap in this namespace.
                          maxLength: 253
                          minLength: 1
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          type: string
                          x-kubernetes-validations:
                          - message: >-
                              must consist of lower-case letters, digits, dashes and dots, with a letter or
                              digit at each end
                            rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                        database:
                          description: "Database in which the script starts. Baton creates it. Default: none."
                          maxLength: 64
                          minLength: 1
                          type: string
                        key:
                          description: "Key with the script, for example schema.sql. Default: every key, in alphabetical order."
                          maxLength: 253
                          minLength: 1
                          type: string
                        secretName:
                          description: Name of a Secret in this namespace.
                          maxLength: 253
                          minLength: 1
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          type: string
                          x-kubernetes-validations:
                          - message: >-
                              must consist of lower-case letters, digits, dashes and dots, with a letter or
                              digit at each end
                            rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                      type: object
                      x-kubernetes-validations:
                      - message: set exactly one of configMapName and secretName
                        rule: has(self.configMapName) != has(self.secretName)
                    maxItems: 16
                    type: array
                  keepBinaryLogs:
                    description: |-
                      Time for which binary logs are kept, for readers such as Debezium, for example 168h. From 90 % use of a volume,
                      Baton purges younger ones too, and warns. Default: 24h.
                    maxLength: 20
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                        24h
                      rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
                  metrics:
                    description: |-
                      If true, each pod serves MySQL's metrics on the port metrics (9104), under the names of mysqld_exporter. A change
                      starts a rolling update. Default: false.
                    type: boolean
                  podTemplateName:
                    description: |-
                      Name of a PodTemplate in this namespace that the pods are based on, for scheduling, sidecars, labels and image
                      pull Secrets. A change of the PodTemplate starts a rolling update.
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must consist of lower-case letters, digits, dashes and dots, with a letter or
                        digit at each end
                      rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                  replaceAfter:
                    default: 30m
                    description: |-
                      Time for which a replica must be unreachable before Baton replaces it with a new one. Its volume is kept.
                      Default: 30m.
                    maxLength: 20
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                        24h
                      rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
                    - message: replaceAfter must be at least 10s
                      rule: >-
                        self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$') && duration(self) >=
                        duration('10s')
                  resources:
                    description: |-
                      CPU and memory of each server. A change starts a rolling update. Default: requests of 100m CPU and 512Mi of
                      memory.
                    properties:
                      limits:
                        additionalProperties:
                          not:
                            maxLength: 0
                            maximum: 0.0
                            minLength: 1
                            minimum: 1.0
                          pattern: >-
                            a quantity such as 20Gi, 20G, 512Mi, 0.5 or 500m, without a B or a
                            space^|^[0-9]{0,20}\.?[0-9]{1,24}([eE][-+]?[0-9]{1,3})?$|^[0-9]{1,19}(\.[0-9]{1,9})?(m|k|M|G|T|P|Ki|Mi|Gi|Ti|Pi)?$
                          x-kubernetes-preserve-unknown-fields: true
                        description: |-
                          Limits by resource name, for example memory: 8Gi. Unless config sets innodb_buffer_pool_size, the buffer pool
                          follows the memory limit, or else the memory request.
                        maxProperties: 16
                        type: object
                      requests:
                        additionalProperties:
                          not:
                            maxLength: 0
                            maximum: 0.0
                            minLength: 1
                            minimum: 1.0
                          pattern: >-
                            a quantity such as 20Gi, 20G, 512Mi, 0.5 or 500m, without a B or a
                            space^|^[0-9]{0,20}\.?[0-9]{1,24}([eE][-+]?[0-9]{1,3})?$|^[0-9]{1,19}(\.[0-9]{1,9})?(m|k|M|G|T|P|Ki|Mi|Gi|Ti|Pi)?$
                          x-kubernetes-preserve-unknown-fields: true
                        description: "Requests by resource name, for example cpu: 0.5."
                        maxProperties: 16
                        type: object
                    type: object
                  rewind:
                    description: |-
                      If true, a primary that has crashed drops its unconfirmed transactions after the failover, and rejoins without a
                      clone. Baton exports them first. If false, Baton clones such a server again. Default: true.
                    type: boolean
                  stopped:
                    default: false
                    description: "If true, Baton shuts the servers down and deletes their pods. The volumes are kept. Default: false."
                    type: boolean
                  storage:
                    description: Persistent volume of each server.
                    properties:
                      className:
                        description: "Name of the StorageClass. After a change, Baton replaces the servers one at a time. Default: the default class."
                        maxLength: 253
                        minLength: 1
                        type: string
                      growTo:
                        description: |-
                          Size up to which Baton expands a volume automatically, by a quarter whenever it is 80 % full. Default: no
                          automatic expansion.
                        pattern: >-
                          a quantity such as 20Gi, 20G, 512Mi, 0.5 or 500m, without a B or a
                          space^|^[0-9]{0,20}\.?[0-9]{1,24}([eE][-+]?[0-9]{1,3})?$|^[0-9]{1,19}(\.[0-9]{1,9})?(m|k|M|G|T|P|Ki|Mi|Gi|Ti|Pi)?$
                        x-kubernetes-int-or-string: true
                      size:
                        description: |-
                          Size of each volume, for example 20Gi; at least 512Mi. A larger size expands the volumes. If the StorageClass
                          cannot do that, or the size is smaller, Baton replaces the servers one at a time.
                        pattern: >-
                          a quantity such as 20Gi, 20G, 512Mi, 0.5 or 500m, without a B or a
                          space^|^[0-9]{0,20}\.?[0-9]{1,24}([eE][-+]?[0-9]{1,3})?$|^[0-9]{1,19}(\.[0-9]{1,9})?(m|k|M|G|T|P|Ki|Mi|Gi|Ti|Pi)?$
                        x-kubernetes-int-or-string: true
                      whenDeleted:
                        default: Retain
                        description: |-
                          Retain (default): the volumes and generated Secrets outlive the MysqlCluster, and a new one with the same name
                          uses them. Delete: they are deleted with it.
                        enum:
                        - Retain
                        - Delete
                        type: string
                    required:
                    - size
                    type: object
                  update:
                    default:
                      primary: Automatic
                      surge: false
                    description: Settings for rolling updates.
                    properties:
                      primary:
                        default: Automatic
                        description: |-
                          Automatic (default): after the replicas are updated, Baton switches over and updates the old primary. Manual:
                          Baton waits until you create a MysqlSwitchover.
                        enum:
                        - Automatic
                        - Manual
                        type: string
                      surge:
                        default: false
                        description: |-
                          If true, Baton adds a server for the duration of a rolling restart, so that a failover never has to wait for a
                          restarting one. Baton always does this if commits would otherwise block. Default: false.
                        type: boolean
                    type: object
                required:
                - image
                - storage
                type: object
              maintenance:
                description: |-
                  Maintenance windows. Baton does not promote, repair or automatically fail over a server under maintenance. An
                  entry has no effect after its end time.
                items:
                  description: A maintenance window for one or more servers.
                  properties:
                    owner:
                      description: Person or team responsible for the maintenance. Free text.
                      maxLength: 128
                      type: string
                    reason:
                      description: Reason for the maintenance. Free text.
                      maxLength: 256
                      minLength: 1
                      type: string
                    servers:
                      description: >-
                        Servers under maintenance, as host:port. A host without a port means all
                        servers on that host.
                      items:
                        maxLength: 262
                        minLength: 1
                        type: string
                      maxItems: 128
                      minItems: 1
                      type: array
                      x-kubernetes-validations:
                      - message: >-
                          maintenance servers must be given as host or host:port, IPv6 addresses with a
                          port as [address]:port
                        rule: >-
                          self.all(s,
                          s.matches('^([A-Za-z0-9][A-Za-z0-9._-]*(:[0-9]{1,5})?|\\[[0-9A-Fa-f:.]+\\](:[0-9]{1,5})?|[0-9A-Fa-f:.]+)$'))
                    until:
                      description: End time of the maintenance, in RFC 3339 format.
                      format: date-time
                      type: string
                  required:
                  - reason
                  - servers
                  - until
                  type: object
                  x-kubernetes-validations:
                  - message: maintenance must end before the year 9999
                    rule: self.until < timestamp('9999-01-01T00:00:00Z')
                maxItems: 32
                type: array
              otherDomains:
                description: Further DNS names that routing.dns points at the primary.
                items:
                  maxLength: 253
                  minLength: 1
                  type: string
                maxItems: 16
                type: array
              paused:
                default: false
                description: |-
                  If true, Baton keeps monitoring the cluster but starts no automatic action, including failover. A recovery in
                  progress finishes, and requested switchovers, forced failovers and operations still run. Default: false.
                type: boolean
              podSelector:
                description: |-
                  Selects the MySQL pods in this namespace, as an alternative to servers. Each pod is one server, reached at its
                  pod IP. Zone and region come from the topology.kubernetes.io labels of its node.
                properties:
                  matchExpressions:
                    description: >-
                      matchExpressions is a list of label selector requirements. The requirements are
                      ANDed.
                    items:
                      description: >-
                        A label selector requirement is a selector that contains values, a key, and an
                        operator that relates the key and values.
                      properties:
                        key:
                          description: key is the label key that the selector applies to.
                          type: string
                        operator:
                          description: >-
                            operator represents a key's relationship to a set of values. Valid operators
                            are In, NotIn, Exists and DoesNotExist.
                          type: string
                        values:
                          description: >-
                            values is an array of string values. If the operator is In or NotIn, the values
                            array must be non-empty. If the operator is Exists or DoesNotExist, the values
                            array must be empty. This array is replaced during a strategic merge patch.
                          items:
                            type: string
                          type: array
                      required:
                      - key
                      - operator
                      type: object
                    type: array
                  matchLabels:
                    additionalProperties:
                      type: string
                    description: >-
                      matchLabels is a map of {key,value} pairs. A single {key,value} in the
                      matchLabels map is equivalent to an element of matchExpressions, whose key field is
                      "key", the operator is "In", and the values array contains only "value". The
                      requirements are ANDed.
                    type: object
                type: object
              port:
                default: 3306
                description: |-
                  MySQL port of the instances, of the selected pods, of discovered servers that report no port, and of the Services that Baton
                  creates. Does not apply to entries of servers, which have their own port. Default: 3306.
                maximum: 65535.0
                minimum: 1.0
                type: integer
              promotion:
                default:
                  relayLog: Wait
                  within: Anywhere
                description: Rules and limits for choosing a new primary.
                properties:
                  lagQuery:
                    description: |-
                      SQL query that returns a replica's lag in seconds, for example from a heartbeat table. Used for maxLag and
                      routing.maxReplicaLag.
                    maxLength: 4096
                    minLength: 1
                    type: string
                  maxLag:
                    description: |-
                      Replication lag at or above which a replica is not promoted, for example 30s. Requires lagQuery. Default: no
                      limit.
                    maxLength: 20
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                        24h
                      rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
                  relayLog:
                    default: Wait
                    description: |-
                      Handling of a candidate with unapplied transactions in its relay log. Wait (default): Baton promotes it after it
                      has applied them. Refuse: Baton does not promote it.
                    enum:
                    - Wait
                    - Refuse
                    type: string
                  rules:
                    description: |-
                      Promotion rules. The first rule that matches a server applies. If none matches, the server gets the result of
                      queries.promotionRule, or else Neutral.
                    items:
                      description: A promotion rule and the servers that it applies to.
                      properties:
                        match:
                          description: >-
                            Selects the servers that the rule applies to. A server must match all fields
                            that are set.
                          properties:
                            host:
                              description: |-
                                Glob that must match the server's whole host name or IP address, for example db-backup-*. The wildcard * matches
                                any text, and ? matches one character.
                              maxLength: 253
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: match.host must be a host name or IP address with optional * and ? wildcards
                                rule: self.matches('^[A-Za-z0-9._:*?-]+$')
                            hostPattern:
                              description: |-
                                Case-insensitive, unanchored regular expression, for example ^db-(backup|report). Baton tries it on the server's
                                address, its hostname variable and its report_host, each with and without the port.
                              maxLength: 256
                              minLength: 1
                              type: string
                            labels:
                              additionalProperties:
                                type: string
                              description: Labels that the server's pod, or its entry in spec.servers, must have.
                              maxProperties: 32
                              minProperties: 1
                              type: object
                            region:
                              description: Region that the server must be in.
                              maxLength: 128
                              minLength: 1
                              type: string
                            serverUuid:
                              description: server_uuid that the server must have.
                              maxLength: 36
                              minLength: 36
                              type: string
                              x-kubernetes-validations:
                              - message: serverUuid must be a UUID
                                rule: self.matches('^[0-9A-Fa-f]{8}(-[0-9A-Fa-f]{4}){3}-[0-9A-Fa-f]{12}$')
                            zone:
                              description: Zone that the server must be in.
                              maxLength: 128
                              minLength: 1
                              type: string
                          type: object
                          x-kubernetes-validations:
                          - message: >-
                              match must set at least one of host, hostPattern, zone, region, labels and
                              serverUuid
                            rule: >-
                              has(self.host) || has(self.hostPattern) || has(self.zone) || has(self.region)
                              || has(self.labels) || has(self.serverUuid)
                        rule:
                          description: |-
                            Preference for promoting these servers, highest first: Must, Prefer, Neutral, PreferNot, MustNot. Only MustNot
                            excludes a server. Must does not prevent the promotion of another one.
                          enum:
                          - Must
                          - Prefer
                          - Neutral
                          - PreferNot
                          - MustNot
                          type: string
                      required:
                      - match
                      - rule
                      type: object
                    maxItems: 64
                    type: array
                  within:
                    default: Anywhere
                    description: "Allowed location of the new primary: Anywhere (default), or in the same Region or Zone as the old primary."
                    enum:
                    - Anywhere
                    - Region
                    - Zone
                    type: string
                type: object
              queries:
                description: |-
                  SQL queries that read metadata, such as a server's zone, from the servers. Each must return one row with one
                  column. Values set in the spec take precedence.
                properties:
                  clusterName:
                    description: |-
                      Query on the primary that returns the cluster's name, for status.clusterName. Not run if spec.clusterName is
                      set.
                    maxLength: 4096
                    minLength: 1
                    type: string
                  domain:
                    description: >-
                      Query on the primary that returns the cluster's DNS name, for status.domain.
                      Not run if spec.domain is set.
                    maxLength: 4096
                    minLength: 1
                    type: string
                  environment:
                    description: >-
                      Query that returns the server's environment, for example production. Shown in
                      status.servers.
                    maxLength: 4096
                    minLength: 1
                    type: string
                  promotionRule:
                    description: "Query that returns the server's promotion rule: must, prefer, neutral, prefer_not or must_not."
                    maxLength: 4096
                    minLength: 1
                    type: string
                  region:
                    description: Query that returns the server's region.
                    maxLength: 4096
                    minLength: 1
                    type: string
                  semiSyncPriority:
                    description: |-
                      Query that returns the server's priority for becoming a semi-sync replica under durability.mode SemiSync. Higher
                      values are chosen first, and 0 means never. A server without a result has priority 1.
                    maxLength: 4096
                    minLength: 1
                    type: string
                  serverAlias:
                    description: Query that returns a display name for the server. Shown in status.servers.
                    maxLength: 4096
                    minLength: 1
                    type: string
                  zone:
                    description: Query that returns the server's zone (failure domain).
                    maxLength: 4096
                    minLength: 1
                    type: string
                type: object
              repair:
                default:
                  replicas: Report
                description: Automatic repair of replication problems that need no failover.
                properties:
                  replicas:
                    default: Report
                    description: |-
                      Report (default): Baton only reports replica problems. Repair: Baton starts replication threads that stopped
                      without an error or after a connection failure, and sets super_read_only on writable replicas. It also moves a
                      replica to the primary if its source does not receive the primary's writes and its GTID set allows the move.
                      Servers under maintenance are skipped. Instances are always repaired.
                    enum:
                    - Report
                    - Repair
                    type: string
                type: object
              restore:
                description: |-
                  Repository from which a new cluster gets its data. It can be corrected until the restore has succeeded, and has
                  no effect afterwards. status.restore shows the outcome.
                properties:
                  azure:
                    description: Container on Azure Blob Storage.
                    properties:
                      account:
                        description: Name of the storage account.
                        maxLength: 24
                        minLength: 3
                        pattern: ^[a-z0-9]+$
                        type: string
                        x-kubernetes-validations:
                        - message: "must be the name of the storage account, not its URL: lower-case letters and digits"
                          rule: self.matches('^[a-z0-9]+$')
                      container:
                        description: Name of an existing container.
                        maxLength: 63
                        minLength: 3
                        pattern: ^[a-z0-9][-a-z0-9._]*[a-z0-9]$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be the name of the container, in lower case, such as backups; put a path
                            into prefix
                          rule: self.matches('^[a-z0-9][-a-z0-9._]*[a-z0-9]$')
                      endpoint:
                        description: |-
                          URL of the service, for a private endpoint, another cloud or an emulator. For Azure it is that of the storage
                          account, for example `https://shop.blob.core.chinacloudapi.cn`. Default: the provider's public service.
                        maxLength: 300
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must be the URL of the service, starting with https:// or http://
                          rule: self.matches('^https?://[^/ ?#@]+(/[a-zA-Z0-9]*)?$')
                      prefix:
                        description: "Prefix of the blob names, for example mysql/shop. Default: none."
                        maxLength: 512
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be path segments of letters, digits and _ . = -, separated by /, such as
                            mysql/shop
                          rule: self.matches('^/?([a-zA-Z0-9_][a-zA-Z0-9_.=-]*(/|$))+$')
                      secretName:
                        description: "Name of a Secret in this namespace with the key account-key or sas-token, and optionally ca.crt. Default: workload identity."
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must consist of lower-case letters, digits, dashes and dots, with a letter or
                            digit at each end
                          rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                    required:
                    - account
                    - container
                    type: object
                  encryption:
                    description: |-
                      Key of the data in the repository. A backup holds all data and the password of the replication account, so
                      spec.backup with a bucket needs either this or unencrypted.
                    properties:
                      secretName:
                        description: |-
                          Name of a Secret in this namespace whose key identity holds the output of age-keygen. With several keys, the
                          first encrypts and all decrypt. Keep a copy outside Kubernetes: without it, the data cannot be read.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must consist of lower-case letters, digits, dashes and dots, with a letter or
                            digit at each end
                          rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                    required:
                    - secretName
                    type: object
                  gcs:
                    description: Bucket on Google Cloud Storage.
                    properties:
                      bucket:
                        description: Name of an existing bucket.
                        maxLength: 222
                        minLength: 3
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be the name of a bucket in lower case, such as backups or gs://backups;
                            put a path into prefix
                          rule: self.matches('^(gs://)?[a-z0-9][-a-z0-9._]*[a-z0-9]/?$')
                      endpoint:
                        description: |-
                          URL of the service, for a private endpoint, another cloud or an emulator. For Azure it is that of the storage
                          account, for example `https://shop.blob.core.chinacloudapi.cn`. Default: the provider's public service.
                        maxLength: 300
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must be the URL of the service, starting with https:// or http://
                          rule: self.matches('^https?://[^/ ?#@]+(/[a-zA-Z0-9]*)?$')
                      prefix:
                        description: "Prefix of the object names, for example mysql/shop. Default: none."
                        maxLength: 512
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be path segments of letters, digits and _ . = -, separated by /, such as
                            mysql/shop
                          rule: self.matches('^/?([a-zA-Z0-9_][a-zA-Z0-9_.=-]*(/|$))+$')
                      secretName:
                        description: "Name of a Secret in this namespace with the key service-account.json, and optionally ca.crt. Default: workload identity."
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must consist of lower-case letters, digits, dashes and dots, with a letter or
                            digit at each end
                          rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                    required:
                    - bucket
                    type: object
                  history:
                    description: |-
                      The cluster to restore, as its status.backup.history names it, for example shop-7f3c9a1e. Required if several
                      clusters have written to the prefix; the error then lists them.
                    maxLength: 63
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must consist of lower-case letters, digits, dashes and dots, with a letter or
                        digit at each end
                      rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                  proxyUrl:
                    description: "URL of an HTTP proxy for the requests to the bucket, for example `http://proxy:3128`. Default: none."
                    maxLength: 300
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a URL that starts with https:// or http:// and has no path, such as
                        https://minio:9000
                      rule: >-
                        self.matches('^https?://([a-zA-Z0-9]([-a-zA-Z0-9.]*[a-zA-Z0-9])?|\\[[0-9a-fA-F:.]+\\])(:[0-9]{1,5})?/?$')
                  s3:
                    description: Bucket on AWS S3 or on compatible storage, such as MinIO, Ceph or Garage.
                    properties:
                      bucket:
                        description: Name of an existing bucket.
                        maxLength: 63
                        minLength: 3
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be the name of a bucket in lower case, such as backups or s3://backups;
                            put a path into prefix
                          rule: self.matches('^(s3://)?[a-z0-9][-a-z0-9._]*[a-z0-9]/?$')
                      endpoint:
                        description: "URL of the S3 service without a path, for example `https://minio:9000`. Default: AWS."
                        maxLength: 300
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be a URL that starts with https:// or http:// and has no path, such as
                            https://minio:9000
                          rule: >-
                            self.matches('^https?://([a-zA-Z0-9]([-a-zA-Z0-9.]*[a-zA-Z0-9])?|\\[[0-9a-fA-F:.]+\\])(:[0-9]{1,5})?/?$')
                      prefix:
                        description: "Prefix of the object keys, for example mysql/shop. Default: none."
                        maxLength: 512
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be path segments of letters, digits and _ . = -, separated by /, such as
                            mysql/shop
                          rule: self.matches('^/?([a-zA-Z0-9_][a-zA-Z0-9_.=-]*(/|$))+$')
                      region:
                        description: "Region of the bucket. Default: us-east-1."
                        maxLength: 63
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must consist of lower-case letters, digits, dashes and dots, with a letter or
                            digit at each end
                          rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                      secretName:
                        description: |-
                          Name of a Secret in this namespace with the keys access-key-id and secret-access-key. Optional keys:
                          session-token, and ca.crt for a private CA. Default: workload identity.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must consist of lower-case letters, digits, dashes and dots, with a letter or
                            digit at each end
                          rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                    required:
                    - bucket
                    type: object
                  serviceAccountName:
                    description: |-
                      ServiceAccount in this namespace for the pods that use the repository. Without a secretName, they log in to the
                      bucket with its workload identity. Default: none.
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must consist of lower-case letters, digits, dashes and dots, with a letter or
                        digit at each end
                      rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                  skipGtids:
                    description: |-
                      GTID set of archived transactions to leave out, for example one that cannot be replayed. They count as executed.
                      Later transactions that depend on them fail. Default: none.
                    maxLength: 4096
                    minLength: 38
                    type: string
                  to:
                    description: "The moment to restore. Default: the end of the archive."
                    properties:
                      backup:
                        description: ID of a backup, or the name that its MysqlBackup had. No binary log is replayed.
                        maxLength: 253
                        minLength: 1
                        type: string
                      beforeGtid:
                        description: |-
                          GTID of the first transaction to leave out, as UUID:NUMBER. kubectl baton find-drop and find-changes print
                          those.
                        maxLength: 100
                        pattern: ^[0-9a-fA-F-]{36}(:[a-zA-Z_][a-zA-Z0-9_]{0,31})?:[1-9][0-9]{0,18}$
                        type: string
                        x-kubernetes-validations:
                        - message: must be one GTID, not a range, such as 3e11fa47-71ca-11e1-9e33-c80aa9429562:23
                          rule: >-
                            self.matches('^[0-9a-fA-F-]{36}(:[a-zA-Z_][a-zA-Z0-9_]{0,31})?:[1-9][0-9]{0,18}$')
                      time:
                        description: >-
                          Time in RFC 3339 format, for example 2027-01-05T09:30:00Z. The restore ends
                          before the first later commit.
                        format: date-time
                        maxLength: 40
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: exactly one of time, beforeGtid and backup must be set
                      rule: "[has(self.time), has(self.beforeGtid), has(self.backup)].exists_one(x, x)"
                  volume:
                    description: >-
                      PersistentVolumeClaim in this namespace. It is deleted with the namespace, so
                      prefer a bucket.
                    properties:
                      claimName:
                        description: |-
                          Name of the PersistentVolumeClaim. Several pods mount it at once, so it needs the access mode ReadWriteMany
                          unless all of them run on one node.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must consist of lower-case letters, digits, dashes and dots, with a letter or
                            digit at each end
                          rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                      prefix:
                        description: "Directory on the volume, for example mysql/shop. Default: none."
                        maxLength: 512
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be path segments of letters, digits and _ . = -, separated by /, such as
                            mysql/shop
                          rule: self.matches('^/?([a-zA-Z0-9_][a-zA-Z0-9_.=-]*(/|$))+$')
                    required:
                    - claimName
                    type: object
                type: object
                x-kubernetes-validations:
                - message: exactly one of s3, gcs, azure and volume must be set
                  rule: "[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(x, x)"
                - message: "the repository needs credentials: set its secretName, or serviceAccountName for workload identity"
                  rule: >-
                    has(self.serviceAccountName) || has(self.volume) || has(self.s3) &&
                    has(self.s3.secretName) || has(self.gcs) && has(self.gcs.secretName) || has(self.azure) &&
                    has(self.azure.secretName)
              routing:
                description: |-
                  Services, DNS name, proxies and Consul keys that Baton keeps pointed at the primary or the replicas. With
                  instances alone, the Services NAME and NAME-replicas are the default.
                properties:
                  consul:
                    description: >-
                      Consul keys in which Baton publishes the primary's address, in the layout that
                      orchestrator uses.
                    properties:
                      datacenters:
                        description: "Consul datacenters in which to write the keys. Default: the datacenter of the agent at url."
                        items:
                          maxLength: 64
                          pattern: ^[A-Za-z0-9_-]+$
                          type: string
                          x-kubernetes-validations:
                          - message: "must be the name of one datacenter: letters, digits, underscores and dashes"
                            rule: self.matches('^[A-Za-z0-9_-]+$')
                        maxItems: 16
                        type: array
                      key:
                        description: |-
                          Key that holds the primary as host:port. Baton also writes its subkeys hostname, port, ipv4 and ipv6. Default:
                          mysql/master/NAME, where NAME is the name of the MysqlCluster.
                        maxLength: 256
                        pattern: ^[A-Za-z0-9_-][A-Za-z0-9._-]*(/[A-Za-z0-9_-][A-Za-z0-9._-]*)*$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be path segments of letters, digits and _ . -, with no slash at either
                            end, such as mysql/master/shop
                          rule: self.matches('^[A-Za-z0-9_-][A-Za-z0-9._-]*(/[A-Za-z0-9_-][A-Za-z0-9._-]*)*$')
                      secretName:
                        description: >-
                          Name of a Secret in this namespace with the key token (an ACL token), ca.crt
                          (the CA to trust), or both.
                        maxLength: 253
                        minLength: 1
                        type: string
                      url:
                        description: URL of Consul's HTTP API, for example `http://consul:8500`.
                        maxLength: 512
                        pattern: ^https?://[A-Za-z0-9.:\[\]_-]+/?$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be a URL with https:// or http:// and without a path, such as
                            http://consul:8500
                          rule: self.matches('^https?://[A-Za-z0-9.:\\[\\]_-]+/?$')
                    required:
                    - url
                    type: object
                  deleteWhenPruned:
                    description: |-
                      If true, a MysqlFleet that prunes this cluster also deletes its DNS names and Consul keys, unless they point to
                      another cluster. The fleet waits until the primary takes no writes. Default: false.
                    type: boolean
                  dns:
                    description: >-
                      DNS name that Baton keeps pointed at the writable primary, by dynamic update
                      (RFC 2136).
                    properties:
                      name:
                        description: |-
                          DNS name to point at the primary, for example shop.db.example. Required in a hook. In routing.dns, the default
                          is spec.domain.
                        maxLength: 253
                        minLength: 1
                        type: string
                      server:
                        description: Address of the DNS server, as host:port. Updates are sent over TCP.
                        maxLength: 262
                        minLength: 1
                        type: string
                      tsigSecretName:
                        description: |-
                          Name of a Secret in this namespace with the TSIG key that signs updates. Its keys are name, algorithm
                          (hmac-sha256, hmac-sha384 or hmac-sha512) and secret (Base64).
                        maxLength: 253
                        minLength: 1
                        type: string
                      ttl:
                        default: 5s
                        description: "TTL of the DNS record. Default: 5s."
                        maxLength: 20
                        pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                            24h
                          rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
                      zone:
                        description: DNS zone to update, for example db.example.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - server
                    - zone
                    type: object
                  maxReplicaLag:
                    description: |-
                      Replication lag above which a replica is removed from read routing, for example 10s. The replica returns when
                      its lag drops to half this value. Default: 60s.
                    maxLength: 20
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                        24h
                      rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
                  minReadable:
                    description: |-
                      Minimum number of replicas to keep in read routing even if they are stopped or exceed maxReplicaLag. Baton
                      prefers replicas that already serve reads, then those with the least lag. By default no such replica is kept.
                      While no replica is left, readers get the primary, unless this is 0.
                    maximum: 64.0
                    minimum: 0.0
                    type: integer
                  primaryService:
                    description: |-
                      Name of a Service that Baton creates and keeps pointed at the writable primary. It has no endpoints while there
                      is no such primary. Servers must be pods or have IP addresses. Baton does not modify an existing Service that it
                      did not create.
                    maxLength: 57
                    minLength: 1
                    pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                    type: string
                    x-kubernetes-validations:
                    - message: "must be the name of a Service: lower-case letters, digits and dashes, with a letter first and no dash last"
                      rule: self.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
                  primaryServiceOptions:
                    description: Type, labels and annotations of the Service for writes.
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: >-
                          Annotations to add to the Service, for example those that make a load balancer
                          internal.
                        maxProperties: 64
                        type: object
                      labels:
                        additionalProperties:
                          type: string
                        description: Labels to add to the Service.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - message: >-
                            Baton sets the labels mysql.baton.dev/cluster, mysql.baton.dev/role and
                            app.kubernetes.io/managed-by itself
                          rule: "!('mysql.baton.dev/cluster' in self || 'mysql.baton.dev/role' in self || 'app.kubernetes.io/managed-by' in self)"
                      loadBalancerClass:
                        description: >-
                          Class of the load balancer. Kubernetes refuses a change while the type is
                          LoadBalancer.
                        maxLength: 317
                        minLength: 1
                        type: string
                      loadBalancerSourceRanges:
                        description: "Networks that may connect through the load balancer, for example 192.0.2.0/24. Default: all."
                        items:
                          maxLength: 64
                          type: string
                        maxItems: 64
                        type: array
                      type:
                        description: Type of a Service.
                        enum:
                        - ClusterIP
                        - NodePort
                        - LoadBalancer
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: loadBalancerClass and loadBalancerSourceRanges require type LoadBalancer
                      rule: "!(has(self.loadBalancerClass) || has(self.loadBalancerSourceRanges)) || has(self.type) && self.type == 'LoadBalancer'"
                  proxies:
                    description: HAProxy and ProxySQL instances that Baton keeps pointed at the writable primary.
                    items:
                      description: A proxy to point at the primary. Set either haproxy or proxysql.
                      properties:
                        haproxy:
                          description: HAProxy to update through its Runtime API.
                          properties:
                            address:
                              description: >-
                                Address of HAProxy's "stats socket", as host:port. The socket needs "level
                                admin".
                              maxLength: 262
                              minLength: 1
                              type: string
                            server:
                              description: |-
                                HAProxy server whose address and port Baton sets to the primary's, as backend/server. Default: NAME/primary,
                                where NAME is the name of the MysqlCluster.
                              maxLength: 256
                              minLength: 3
                              pattern: ^[A-Za-z0-9_.:-]+/[A-Za-z0-9_.:-]+$
                              type: string
                              x-kubernetes-validations:
                              - message: must be BACKEND/SERVER as in the HAProxy configuration, such as mysql/primary
                                rule: self.matches('^[A-Za-z0-9_.:-]+/[A-Za-z0-9_.:-]+$')
                          required:
                          - address
                          type: object
                        name:
                          description: Name of the proxy, unique in this MysqlCluster.
                          maxLength: 63
                          minLength: 1
                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                          type: string
                          x-kubernetes-validations:
                          - message: >-
                              must consist of lower-case letters, digits and dashes, with a letter or digit
                              at each end
                            rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                        proxysql:
                          description: ProxySQL to update through its admin interface. Experimental.
                          properties:
                            address:
                              description: Address of ProxySQL's admin interface, as host:port.
                              maxLength: 262
                              minLength: 1
                              type: string
                            readerHostgroup:
                              description: >-
                                Hostgroup in which Baton keeps the replicas for reads, selected as for
                                replicaService.
                              maximum: 2147483647.0
                              minimum: 0.0
                              type: integer
                            secretName:
                              description: >-
                                Name of a Secret in this namespace with the keys username and password for the
                                admin interface.
                              maxLength: 253
                              minLength: 1
                              type: string
                            writerHostgroup:
                              description: Hostgroup in which Baton keeps only the writable primary.
                              maximum: 2147483647.0
                              minimum: 0.0
                              type: integer
                          required:
                          - address
                          - secretName
                          - writerHostgroup
                          type: object
                          x-kubernetes-validations:
                          - message: writerHostgroup and readerHostgroup must differ
                            rule: "!has(self.readerHostgroup) || self.readerHostgroup != self.writerHostgroup"
                      required:
                      - name
                      type: object
                      x-kubernetes-validations:
                      - message: a proxy must have exactly one of haproxy and proxysql
                        rule: has(self.haproxy) != has(self.proxysql)
                    maxItems: 16
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  proxy:
                    description: |-
                      If set, primaryService points to pods of Baton's own proxy, which keeps connections through a switchover or
                      failover. {} is enough. Requires proxy.enabled in the Helm chart.
                    properties:
                      accountSecretNames:
                        description: |-
                          Names of Secrets in this namespace with the keys username and password. Connections of these accounts can move even
                          without TLS, as those of a MysqlUser can.
                        items:
                          maxLength: 253
                          minLength: 1
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          type: string
                          x-kubernetes-validations:
                          - message: >-
                              must consist of lower-case letters, digits, dashes and dots, with a letter or
                              digit at each end
                            rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                        maxItems: 64
                        type: array
                      certificateSecretName:
                        description: |-
                          Name of a Secret in this namespace with tls.crt and tls.key, which the proxy presents to clients. Default: the
                          certificate of the instances, or else one that clients cannot verify. A change of the name restarts the pods.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must consist of lower-case letters, digits, dashes and dots, with a letter or
                            digit at each end
                          rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                      drainTime:
                        description: |-
                          Time for which a pod that is being deleted keeps serving its connections, for example 35m. It ends earlier if its
                          clients have left. Set it above the lifetime of connections in your pools. A drain of the pod's node waits as long. A
                          change restarts the pods. At most 24h. Default: 3s.
                        maxLength: 20
                        pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                            24h
                          rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
                      holdTimeout:
                        description: |-
                          Longest time for which a command or a new connection waits for a primary, for example 10s. At most 1h. Default:
                          30s.
                        maxLength: 20
                        pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                            24h
                          rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
                      includeReplicaService:
                        description: |-
                          Whether replicaService passes through the proxy too. Its connections then move to another replica before theirs
                          stops, and to the primary while there is no replica. A change restarts the pods. Default: false.
                        type: boolean
                      maxConnections:
                        description: "Largest number of client connections of each pod, for each Service. Default: 5000."
                        maximum: 100000.0
                        minimum: 1.0
                        type: integer
                      nodeSelector:
                        additionalProperties:
                          type: string
                        description: Labels of the nodes on which the pods may run. A change restarts the pods.
                        maxProperties: 16
                        type: object
                      replicas:
                        description: "Number of proxy pods. Default: 2."
                        maximum: 32.0
                        minimum: 1.0
                        type: integer
                      resources:
                        description: |-
                          Resources of each pod. A change restarts the pods. Default, only if this field is absent: requests of 100m of CPU
                          and 128Mi of memory, and limits of 4 CPUs and 1Gi.
                        properties:
                          limits:
                            additionalProperties:
                              not:
                                maxLength: 0
                                maximum: 0.0
                                minLength: 1
                                minimum: 1.0
                              pattern: >-
                                a quantity such as 20Gi, 20G, 512Mi, 0.5 or 500m, without a B or a
                                space^|^[0-9]{0,20}\.?[0-9]{1,24}([eE][-+]?[0-9]{1,3})?$|^[0-9]{1,19}(\.[0-9]{1,9})?(m|k|M|G|T|P|Ki|Mi|Gi|Ti|Pi)?$
                              x-kubernetes-preserve-unknown-fields: true
                            description: Limits by resource name.
                            maxProperties: 16
                            type: object
                          requests:
                            additionalProperties:
                              not:
                                maxLength: 0
                                maximum: 0.0
                                minLength: 1
                                minimum: 1.0
                              pattern: >-
                                a quantity such as 20Gi, 20G, 512Mi, 0.5 or 500m, without a B or a
                                space^|^[0-9]{0,20}\.?[0-9]{1,24}([eE][-+]?[0-9]{1,3})?$|^[0-9]{1,19}(\.[0-9]{1,9})?(m|k|M|G|T|P|Ki|Mi|Gi|Ti|Pi)?$
                              x-kubernetes-preserve-unknown-fields: true
                            description: Requests by resource name.
                            maxProperties: 16
                            type: object
                        type: object
                      tolerations:
                        description: Tolerations of the pods. A change restarts the pods.
                        items:
                          description: >-
                            The pod this Toleration is attached to tolerates any taint that matches the
                            triple <key,value,effect> using the matching operator <operator>.
                          properties:
                            effect:
                              description: >-
                                Effect indicates the taint effect to match. Empty means match all taint
                                effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.
                              type: string
                            key:
                              description: >-
                                Key is the taint key that the toleration applies to. Empty means match all
                                taint keys. If the key is empty, operator must be Exists; this combination means to
                                match all values and all keys.
                              type: string
                            operator:
                              description: >-
                                Operator represents a key's relationship to the value. Valid operators are
                                Exists, Equal, Lt, and Gt. Defaults to Equal. Exists is equivalent to wildcard for
                                value, so that a pod can tolerate all taints of a particular category. Lt and Gt
                                perform numeric comparisons (requires feature gate
                                TaintTolerationComparisonOperators).
                              type: string
                            tolerationSeconds:
                              description: >-
                                TolerationSeconds represents the period of time the toleration (which must be
                                of effect NoExecute, otherwise this field is ignored) tolerates the taint. By
                                default, it is not set, which means tolerate the taint forever (do not evict). Zero
                                and negative values will be treated as 0 (evict immediately) by the system.
                              format: int64
                              type: integer
                            value:
                              description: >-
                                Value is the taint value the toleration matches to. If the operator is Exists,
                                the value should be empty, otherwise just a regular string.
                              type: string
                          type: object
                        maxItems: 16
                        type: array
                      transactionWait:
                        description: |-
                          Longest time for which a switchover waits for slow transactions, while the other connections go on. A connection
                          whose transaction outlasts it is closed. At most 30s. Default: 5s.
                        maxLength: 20
                        pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                            24h
                          rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
                    type: object
                  replicaService:
                    description: |-
                      Name of a Service for reads that Baton creates and keeps pointed at the replicating replicas. Replicas that are
                      under maintenance, quarantined or delayed (SOURCE_DELAY) are excluded. While no replica is left, it points to
                      the primary. Baton does not modify an existing Service that it did not create.
                    maxLength: 57
                    minLength: 1
                    pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                    type: string
                    x-kubernetes-validations:
                    - message: "must be the name of a Service: lower-case letters, digits and dashes, with a letter first and no dash last"
                      rule: self.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
                  replicaServiceOptions:
                    description: Type, labels and annotations of the Service for reads.
                    properties:
                      annotations:
                        additionalProperties:
                          type: string
                        description: >-
                          Annotations to add to the Service, for example those that make a load balancer
                          internal.
                        maxProperties: 64
                        type: object
                      labels:
                        additionalProperties:
                          type: string
                        description: Labels to add to the Service.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - message: >-
                            Baton sets the labels mysql.baton.dev/cluster, mysql.baton.dev/role and
                            app.kubernetes.io/managed-by itself
                          rule: "!('mysql.baton.dev/cluster' in self || 'mysql.baton.dev/role' in self || 'app.kubernetes.io/managed-by' in self)"
                      loadBalancerClass:
                        description: >-
                          Class of the load balancer. Kubernetes refuses a change while the type is
                          LoadBalancer.
                        maxLength: 317
                        minLength: 1
                        type: string
                      loadBalancerSourceRanges:
                        description: "Networks that may connect through the load balancer, for example 192.0.2.0/24. Default: all."
                        items:
                          maxLength: 64
                          type: string
                        maxItems: 64
                        type: array
                      type:
                        description: Type of a Service.
                        enum:
                        - ClusterIP
                        - NodePort
                        - LoadBalancer
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: loadBalancerClass and loadBalancerSourceRanges require type LoadBalancer
                      rule: "!(has(self.loadBalancerClass) || has(self.loadBalancerSourceRanges)) || has(self.type) && self.type == 'LoadBalancer'"
                type: object
                x-kubernetes-validations:
                - message: primaryService and replicaService must differ
                  rule: "!(has(self.primaryService) && has(self.replicaService)) || self.primaryService != self.replicaService"
              servers:
                description: |-
                  Addresses of existing MySQL servers. One is enough if discovery can find the rest. Set either servers or
                  podSelector.
                items:
                  description: An existing MySQL server.
                  properties:
                    host:
                      description: Host name or IP address, without a port. Write an IPv6 address without brackets.
                      maxLength: 253
                      minLength: 1
                      type: string
                      x-kubernetes-validations:
                      - message: host must be a host name or an IP address, without port and without brackets
                        rule: >-
                          self.matches('^([A-Za-z0-9][A-Za-z0-9._-]*|(([0-9A-Fa-f]{1,4}:){6}|::([0-9A-Fa-f]{1,4}:){5}|([0-9A-Fa-f]{1,4}(:[0-9A-Fa-f]{1,4}){0,0})?::([0-9A-Fa-f]{1,4}:){4}|([0-9A-Fa-f]{1,4}(:[0-9A-Fa-f]{1,4}){0,1})?::([0-9A-Fa-f]{1,4}:){3}|([0-9A-Fa-f]{1,4}(:[0-9A-Fa-f]{1,4}){0,2})?::([0-9A-Fa-f]{1,4}:){2}|([0-9A-Fa-f]{1,4}(:[0-9A-Fa-f]{1,4}){0,3})?::([0-9A-Fa-f]{1,4}:){1}|([0-9A-Fa-f]{1,4}(:[0-9A-Fa-f]{1,4}){0,4})?::([0-9A-Fa-f]{1,4}:){0})([0-9A-Fa-f]{1,4}:[0-9A-Fa-f]{1,4}|((25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])[.]){3}(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9]))|([0-9A-Fa-f]{1,4}(:[0-9A-Fa-f]{1,4}){0,5})?::[0-9A-Fa-f]{1,4}|([0-9A-Fa-f]{1,4}(:[0-9A-Fa-f]{1,4}){0,6})?::)$')
                    labels:
                      additionalProperties:
                        type: string
                      description: Labels that promotion rules can match.
                      maxProperties: 32
                      type: object
                    port:
                      default: 3306
                      description: "MySQL port. Default: 3306, regardless of spec.port."
                      maximum: 65535.0
                      minimum: 1.0
                      type: integer
                    promotion:
                      description: Preference for promoting a server, highest first.
                      enum:
                      - Must
                      - Prefer
                      - Neutral
                      - PreferNot
                      - MustNot
                      type: string
                    region:
                      description: Region of the server. Used by promotion rules and promotion.within.
                      maxLength: 128
                      minLength: 1
                      type: string
                    replicationAddress:
                      description: |-
                        Address at which replicas reach this server, if they replicate over a network of their own: a host, or
                        host:port. Default: host and port.
                      maxLength: 262
                      minLength: 1
                      type: string
                    zone:
                      description: >-
                        Zone (failure domain) of the server. Used by promotion rules, promotion.within
                        and durability.zones.
                      maxLength: 128
                      minLength: 1
                      type: string
                  required:
                  - host
                  type: object
                maxItems: 128
                minItems: 1
                type: array
                x-kubernetes-list-map-keys:
                - host
                - port
                x-kubernetes-list-type: map
              standby:
                description: |-
                  Pairs this cluster with another one, for example in another region. One side is the primary, and the other
                  follows it and serves reads. Each side names the other as its source. Requires instances.
                properties:
                  acceptDataLoss:
                    description: |-
                      With role Primary, promotes this side without waiting for the other, whose last commits are then lost. The value
                      must be the current status.standby.term, so that it permits one promotion only.
                    minimum: 1.0
                    type: integer
                  maxLag:
                    description: "Lag above which the condition StandbyReady is false. Default: 2m."
                    maxLength: 20
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                        24h
                      rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
                  repository:
                    description: The repository in the other side's spec.backup. It is only read.
                    properties:
                      azure:
                        description: Container on Azure Blob Storage.
                        properties:
                          account:
                            description: Name of the storage account.
                            maxLength: 24
                            minLength: 3
                            pattern: ^[a-z0-9]+$
                            type: string
                            x-kubernetes-validations:
                            - message: "must be the name of the storage account, not its URL: lower-case letters and digits"
                              rule: self.matches('^[a-z0-9]+$')
                          container:
                            description: Name of an existing container.
                            maxLength: 63
                            minLength: 3
                            pattern: ^[a-z0-9][-a-z0-9._]*[a-z0-9]$
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                must be the name of the container, in lower case, such as backups; put a path
                                into prefix
                              rule: self.matches('^[a-z0-9][-a-z0-9._]*[a-z0-9]$')
                          endpoint:
                            description: |-
                              URL of the service, for a private endpoint, another cloud or an emulator. For Azure it is that of the storage
                              account, for example `https://shop.blob.core.chinacloudapi.cn`. Default: the provider's public service.
                            maxLength: 300
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: must be the URL of the service, starting with https:// or http://
                              rule: self.matches('^https?://[^/ ?#@]+(/[a-zA-Z0-9]*)?$')
                          prefix:
                            description: "Prefix of the blob names, for example mysql/shop. Default: none."
                            maxLength: 512
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                must be path segments of letters, digits and _ . = -, separated by /, such as
                                mysql/shop
                              rule: self.matches('^/?([a-zA-Z0-9_][a-zA-Z0-9_.=-]*(/|$))+$')
                          secretName:
                            description: "Name of a Secret in this namespace with the key account-key or sas-token, and optionally ca.crt. Default: workload identity."
                            maxLength: 253
                            minLength: 1
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                must consist of lower-case letters, digits, dashes and dots, with a letter or
                                digit at each end
                              rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                        required:
                        - account
                        - container
                        type: object
                      encryption:
                        description: |-
                          Key of the data in the repository. A backup holds all data and the password of the replication account, so
                          spec.backup with a bucket needs either this or unencrypted.
                        properties:
                          secretName:
                            description: |-
                              Name of a Secret in this namespace whose key identity holds the output of age-keygen. With several keys, the
                              first encrypts and all decrypt. Keep a copy outside Kubernetes: without it, the data cannot be read.
                            maxLength: 253
                            minLength: 1
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                must consist of lower-case letters, digits, dashes and dots, with a letter or
                                digit at each end
                              rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                        required:
                        - secretName
                        type: object
                      gcs:
                        description: Bucket on Google Cloud Storage.
                        properties:
                          bucket:
                            description: Name of an existing bucket.
                            maxLength: 222
                            minLength: 3
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                must be the name of a bucket in lower case, such as backups or gs://backups;
                                put a path into prefix
                              rule: self.matches('^(gs://)?[a-z0-9][-a-z0-9._]*[a-z0-9]/?$')
                          endpoint:
                            description: |-
                              URL of the service, for a private endpoint, another cloud or an emulator. For Azure it is that of the storage
                              account, for example `https://shop.blob.core.chinacloudapi.cn`. Default: the provider's public service.
                            maxLength: 300
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: must be the URL of the service, starting with https:// or http://
                              rule: self.matches('^https?://[^/ ?#@]+(/[a-zA-Z0-9]*)?$')
                          prefix:
                            description: "Prefix of the object names, for example mysql/shop. Default: none."
                            maxLength: 512
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                must be path segments of letters, digits and _ . = -, separated by /, such as
                                mysql/shop
                              rule: self.matches('^/?([a-zA-Z0-9_][a-zA-Z0-9_.=-]*(/|$))+$')
                          secretName:
                            description: "Name of a Secret in this namespace with the key service-account.json, and optionally ca.crt. Default: workload identity."
                            maxLength: 253
                            minLength: 1
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                must consist of lower-case letters, digits, dashes and dots, with a letter or
                                digit at each end
                              rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                        required:
                        - bucket
                        type: object
                      history:
                        description: |-
                          The other side's status.backup.history, for example shop-7f3c9a1e. Required only if clusters with different names
                          write to the prefix.
                        maxLength: 63
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must consist of lower-case letters, digits, dashes and dots, with a letter or
                            digit at each end
                          rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                      proxyUrl:
                        description: "URL of an HTTP proxy for the requests to the bucket, for example `http://proxy:3128`. Default: none."
                        maxLength: 300
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be a URL that starts with https:// or http:// and has no path, such as
                            https://minio:9000
                          rule: >-
                            self.matches('^https?://([a-zA-Z0-9]([-a-zA-Z0-9.]*[a-zA-Z0-9])?|\\[[0-9a-fA-F:.]+\\])(:[0-9]{1,5})?/?$')
                      s3:
                        description: Bucket on AWS S3 or on compatible storage, such as MinIO, Ceph or Garage.
                        properties:
                          bucket:
                            description: Name of an existing bucket.
                            maxLength: 63
                            minLength: 3
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                must be the name of a bucket in lower case, such as backups or s3://backups;
                                put a path into prefix
                              rule: self.matches('^(s3://)?[a-z0-9][-a-z0-9._]*[a-z0-9]/?$')
                          endpoint:
                            description: "URL of the S3 service without a path, for example `https://minio:9000`. Default: AWS."
                            maxLength: 300
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                must be a URL that starts with https:// or http:// and has no path, such as
                                https://minio:9000
                              rule: >-
                                self.matches('^https?://([a-zA-Z0-9]([-a-zA-Z0-9.]*[a-zA-Z0-9])?|\\[[0-9a-fA-F:.]+\\])(:[0-9]{1,5})?/?$')
                          prefix:
                            description: "Prefix of the object keys, for example mysql/shop. Default: none."
                            maxLength: 512
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                must be path segments of letters, digits and _ . = -, separated by /, such as
                                mysql/shop
                              rule: self.matches('^/?([a-zA-Z0-9_][a-zA-Z0-9_.=-]*(/|$))+$')
                          region:
                            description: "Region of the bucket. Default: us-east-1."
                            maxLength: 63
                            minLength: 1
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                must consist of lower-case letters, digits, dashes and dots, with a letter or
                                digit at each end
                              rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                          secretName:
                            description: |-
                              Name of a Secret in this namespace with the keys access-key-id and secret-access-key. Optional keys:
                              session-token, and ca.crt for a private CA. Default: workload identity.
                            maxLength: 253
                            minLength: 1
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                must consist of lower-case letters, digits, dashes and dots, with a letter or
                                digit at each end
                              rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                        required:
                        - bucket
                        type: object
                      serviceAccountName:
                        description: |-
                          ServiceAccount in this namespace for the pods that use the repository. Without a secretName, they log in to the
                          bucket with its workload identity. Default: none.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must consist of lower-case letters, digits, dashes and dots, with a letter or
                            digit at each end
                          rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                      volume:
                        description: >-
                          PersistentVolumeClaim in this namespace. It is deleted with the namespace, so
                          prefer a bucket.
                        properties:
                          claimName:
                            description: |-
                              Name of the PersistentVolumeClaim. Several pods mount it at once, so it needs the access mode ReadWriteMany
                              unless all of them run on one node.
                            maxLength: 253
                            minLength: 1
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                must consist of lower-case letters, digits, dashes and dots, with a letter or
                                digit at each end
                              rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                          prefix:
                            description: "Directory on the volume, for example mysql/shop. Default: none."
                            maxLength: 512
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                must be path segments of letters, digits and _ . = -, separated by /, such as
                                mysql/shop
                              rule: self.matches('^/?([a-zA-Z0-9_][a-zA-Z0-9_.=-]*(/|$))+$')
                        required:
                        - claimName
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - message: exactly one of s3, gcs, azure and volume must be set
                      rule: "[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(x, x)"
                    - message: "the repository needs credentials: set its secretName, or serviceAccountName for workload identity"
                      rule: >-
                        has(self.serviceAccountName) || has(self.volume) || has(self.s3) &&
                        has(self.s3.secretName) || has(self.gcs) && has(self.gcs.secretName) || has(self.azure) &&
                        has(self.azure.secretName)
                  role:
                    description: |-
                      Desired role of this side. Standby stops its writes at once. Primary makes it writable after the other side has
                      become a standby and all of its transactions have arrived.
                    enum:
                    - Primary
                    - Standby
                    type: string
                  server:
                    description: |-
                      An address of the other side for replication, preferably that of its replica Service. Baton creates the account
                      on the primary side, so both sides need the same username and password.
                    properties:
                      allowPlaintext:
                        description: "If true, the connections need not use TLS, unless the Secret has ca.crt. Default: false."
                        type: boolean
                      host:
                        description: Host name or IP address, which the instances must be able to reach.
                        maxLength: 253
                        minLength: 1
                        type: string
                      port:
                        default: 3306
                        description: "TCP port. Default: 3306."
                        maximum: 65535.0
                        minimum: 1.0
                        type: integer
                      secretName:
                        description: |-
                          Name of a Secret in this namespace with the keys username and password. With the key ca.crt, the server's
                          certificate must be signed by one of its CAs and match the host.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must consist of lower-case letters, digits, dashes and dots, with a letter or
                            digit at each end
                          rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                      tlsName:
                        description: |-
                          Name in the server's certificate, if that is not host, for example shop.prod.svc. Replication then verifies only
                          the CA.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - host
                    - secretName
                    type: object
                required:
                - role
                type: object
                x-kubernetes-validations:
                - message: set repository, server or both
                  rule: has(self.repository) || has(self.server)
              tls:
                default:
                  mode: Preferred
                description: >-
                  TLS settings for Baton's connections to MySQL and for the replication channels
                  that it creates.
                properties:
                  caSecretName:
                    description: |-
                      Name of a Secret in this namespace with the CA certificate in the key ca.crt. Required for mode VerifyCA and
                      VerifyIdentity. If it is set, Baton always requires TLS and verifies the certificates.
                    maxLength: 253
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: caSecretName must be the name of a Secret in this namespace
                      rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                  clientSecretName:
                    description: >-
                      Name of a kubernetes.io/tls Secret in this namespace with Baton's client
                      certificate (tls.crt and tls.key).
                    maxLength: 253
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: clientSecretName must be the name of a Secret in this namespace
                      rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                  mode:
                    default: Preferred
                    description: |-
                      Disabled: no TLS. Preferred (default): TLS, or plaintext if the server has no TLS or the handshake fails,
                      but never for a server that has had TLS.
                      Required: TLS with any certificate. VerifyCA: the server's certificate must be signed by the CA in caSecretName.
                      VerifyIdentity: it must also match the server's name. In this version, Baton's own connections check the name
                      under VerifyCA too. The mode also applies to a replication channel that Baton creates, unless it can copy the
                      TLS settings of another replica. With caSecretName, or with instances alone, Preferred and Required act as
                      VerifyCA.
                    enum:
                    - Disabled
                    - Preferred
                    - Required
                    - VerifyCA
                    - VerifyIdentity
                    type: string
                type: object
                x-kubernetes-validations:
                - message: tls.mode VerifyCA and VerifyIdentity require tls.caSecretName
                  rule: "!(self.mode in ['VerifyCA', 'VerifyIdentity']) || has(self.caSecretName)"
                - message: >-
                    tls.caSecretName and tls.clientSecretName must not be set if tls.mode is
                    Disabled
                  rule: >-
                    self.mode != 'Disabled' || !(has(self.caSecretName) ||
                    has(self.clientSecretName))
              variables:
                additionalProperties:
                  type: string
                description: |-
                  Further variables for hooks. The key business_line becomes BATON_VAR_BUSINESS_LINE. A MysqlFleet fills this in
                  from the columns that its template names.
                maxProperties: 32
                type: object
            type: object
            x-kubernetes-validations:
            - message: >-
                exactly one of servers and podSelector must be set, unless Baton creates all
                servers (instances)
              rule: >-
                has(self.servers) != has(self.podSelector) || has(self.instances) &&
                !has(self.servers)
            - message: servers and podSelector require credentials
              rule: has(self.credentials) || !has(self.servers) && !has(self.podSelector)
            - message: durability.acks and durability.zones require durability.mode SemiSync
              rule: "!(has(self.durability.acks) || has(self.durability.zones)) || (has(self.durability.mode) ? self.durability.mode == 'SemiSync' : has(self.instances) && !has(self.servers) && !has(self.podSelector) && self.instances.count > 2)"
            - message: >-
                with durability.mode SemiSync, instances.count must be greater than
                durability.acks
              rule: "!has(self.instances) || has(self.servers) || has(self.podSelector) || self.instances.count < 1 || (has(self.durability.mode) ? self.durability.mode != 'SemiSync' : self.instances.count <= 2) || self.instances.count > (has(self.durability.acks) ? self.durability.acks : 1)"
            - message: >-
                failover.rebuild Clone requires failover.oldPrimary Rejoin and failover.export,
                which exports errant transactions before the clone overwrites them
              rule: "!has(self.failover.rebuild) || self.failover.rebuild != 'Clone' || ((has(self.failover.export) || has(self.instances)) && self.failover.oldPrimary == 'Rejoin')"
            - message: >-
                port cannot change while instances is set, and instances can be removed only
                after instances.stopped was set to true
              rule: "!has(oldSelf.instances) || (has(self.instances) ? self.port == oldSelf.port : oldSelf.instances.stopped)"
            - message: "podSelector must not be empty: it would select every pod of the namespace"
              rule: "!has(self.podSelector) || (has(self.podSelector.matchLabels) && size(self.podSelector.matchLabels) > 0) || (has(self.podSelector.matchExpressions) && size(self.podSelector.matchExpressions) > 0)"
            - message: at least one server must have a promotion rule other than MustNot
              rule: "!has(self.servers) || self.servers.exists(s, !has(s.promotion) || s.promotion != 'MustNot')"
            - message: promotion.maxLag requires promotion.lagQuery
              rule: "!has(self.promotion) || !has(self.promotion.maxLag) || has(self.promotion.lagQuery)"
            - message: routing.dns requires routing.dns.name or spec.domain, or else queries.domain
              rule: "!has(self.routing) || !has(self.routing.dns) || has(self.routing.dns.name) || has(self.domain) || has(self.queries) && has(self.queries.domain)"
            - message: >-
                routing.primaryServiceOptions requires routing.primaryService, and
                routing.replicaServiceOptions requires routing.replicaService
              rule: "!has(self.routing) || has(self.instances) && !has(self.servers) && !has(self.podSelector) || (has(self.routing.primaryService) || !has(self.routing.primaryServiceOptions)) && (has(self.routing.replicaService) || !has(self.routing.replicaServiceOptions))"
            - message: "exports would reach the bucket in clear text; add one line to spec.failover.export: `encryption: {secretName: NAME}` for an age key, or `unencrypted: true`"
              optionalOldSelf: true
              rule: "!(has(self.failover.export) && has(self.failover.export.s3) && !has(self.failover.export.encryption) && !(has(self.failover.export.unencrypted) && self.failover.export.unencrypted) && !(has(self.backup) && has(self.backup.encryption))) || oldSelf.hasValue() && has(oldSelf.value().failover.export) && has(oldSelf.value().failover.export.s3) && !has(oldSelf.value().failover.export.encryption) && !(has(oldSelf.value().failover.export.unencrypted) && oldSelf.value().failover.export.unencrypted) && !(has(oldSelf.value().backup) && has(oldSelf.value().backup.encryption))"
            - message: >-
                instances.initSql cannot be combined with servers or podSelector, because the
                instances clone those servers; remove it, and run the scripts with kubectl baton
                sql
              optionalOldSelf: true
              rule: "!(has(self.instances) && has(self.instances.initSql) && size(self.instances.initSql) > 0 && (has(self.servers) || has(self.podSelector))) || oldSelf.hasValue() && has(oldSelf.value().instances) && has(oldSelf.value().instances.initSql) && size(oldSelf.value().instances.initSql) > 0 && (has(oldSelf.value().servers) || has(oldSelf.value().podSelector))"
            - message: >-
                backup.image is required without instances; set it to a MySQL image with the
                version of the servers
              rule: "!has(self.backup) || has(self.backup.image) || has(self.instances)"
            - message: restore requires instances, without servers or podSelector
              rule: "!has(self.restore) || has(self.instances) && !has(self.servers) && !has(self.podSelector)"
            - message: >-
                restore cannot be added to an existing cluster; create a new MysqlCluster with
                another name
              rule: "!has(self.restore) || has(oldSelf.restore)"
            - message: backup.autoRestore requires instances
              rule: "!has(self.backup) || !has(self.backup.autoRestore) || !self.backup.autoRestore || has(self.instances)"
            - message: standby and import require instances, and neither servers nor podSelector
              rule: "!has(self.standby) && !has(self.__import__) || has(self.instances) && !has(self.servers) && !has(self.podSelector)"
            - message: import cannot be combined with standby or restore
              rule: "!has(self.__import__) || !has(self.standby) && !has(self.restore)"
            - message: routing.proxy requires routing.primaryService
              rule: "!has(self.routing) || !has(self.routing.proxy) || has(self.routing.primaryService) || has(self.instances) && !has(self.servers) && !has(self.podSelector)"
            - message: discovery.addresses Resolve is not supported yet; list the servers by IP address
              rule: self.discovery.addresses != 'Resolve'
            - message: "failover.detachLost false is not supported yet: replicas that cannot replicate from the new primary always keep their receiver threads stopped"
              rule: self.failover.detachLost
          status:
            description: Observed state of the cluster.
            properties:
              analyses:
                description: Problems that Baton currently detects, most urgent first; at most 32.
                items:
                  description: A problem that Baton has detected.
                  properties:
                    code:
                      description: Problem code, for example DeadPrimary. docs/analyses.md explains each code.
                      type: string
                    message:
                      description: Description of the problem.
                      type: string
                    server:
                      description: Address of the affected server.
                      type: string
                    since:
                      description: Time when the problem was first reported.
                      format: date-time
                      type: string
                  required:
                  - code
                  - since
                  type: object
                type: array
              answering:
                description: >-
                  Number of servers that respond to probes, out of all known servers, for example
                  3/4.
                type: string
              backup:
                description: Backups and the times to which the cluster can be restored (spec.backup).
                properties:
                  backups:
                    description: The backups in the repository, oldest first; at most the newest 64.
                    items:
                      description: A backup in the repository.
                      properties:
                        bytes:
                          description: Size in the repository, in bytes.
                          format: int64
                          type: integer
                        id:
                          description: ID of the backup, and a value for spec.restore.to.backup.
                          type: string
                        name:
                          description: Name of the MysqlBackup that made it.
                          type: string
                        problem:
                          description: Reason why restores do not use this backup.
                          type: string
                        time:
                          description: Time after which the backup has no commit.
                          format: date-time
                          type: string
                      required:
                      - bytes
                      - id
                      - name
                      - time
                      type: object
                    type: array
                  expectedRestoreTime:
                    description: |-
                      Expected time for restoring the latest state to one running instance, rounded up, from the rates that backups have
                      measured.
                    maxLength: 20
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                        24h
                      rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
                  history:
                    description: >-
                      Name of this cluster's directory in the repository, and the value for
                      spec.restore.history.
                    type: string
                  lastTest:
                    description: Result of the latest restore test.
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
                  recoverable:
                    description: |-
                      The times to which the cluster can be restored, oldest first; at most 32 ranges. A gap in the archive starts a
                      new range.
                    items:
                      description: A period to any moment of which the cluster can be restored.
                      properties:
                        from:
                          description: Earliest time.
                          format: date-time
                          type: string
                        until:
                          description: "Latest time. Absent while the archive is current: the range then ends about spec.backup.archive.interval ago."
                          format: date-time
                          type: string
                      required:
                      - from
                      type: object
                    type: array
                  voidGtids:
                    description: |-
                      GTIDs that were archived and then lost, in a failover without semi-sync or by a reset. Restores of later times
                      leave them out.
                    type: string
                required:
                - history
                type: object
              binlogReaders:
                description: |-
                  Hosts of clients that read a binary log but are not replicas, such as Debezium, canal, mysqlbinlog or Baton's
                  archiver. They have no effect on a failover. On MariaDB and MySQL 5.6, a replica that Baton has never reached is listed here too.
                items:
                  type: string
                type: array
              clusterName:
                description: "Effective cluster name: spec.clusterName, the result of spec.queries.clusterName, or metadata.name."
                type: string
              conditions:
                description: |-
                  Ready: clients can write to the primary. FailoverReady: a failover would succeed now. Replicating: all replicas
                  replicate. Durable: semi-sync protects confirmed commits. Writable: the primary accepts writes. Paused:
                  automatic actions are off. TlsVerified: server certificates are verified. Reconciling: a recovery is in
                  progress. Stalled: the spec or a route cannot be applied. SpecWarning: part of the spec does not have its
                  intended effect. UpToDate: all instances work and match the spec. BackedUp: a current backup exists. Archiving:
                  new transactions reach the repository. ProxyReady: the primary Service points to all pods of Baton's proxy.
                  StandbyReady: the standby follows the primary side; a standby itself is Ready while it serves reads.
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
              domain:
                description: >-
                  DNS name that applications use to reach the primary, from spec.domain or
                  spec.queries.domain.
                type: string
              durableUntil:
                description: >-
                  Time at which the condition Durable stopped being True. Absent while it is
                  True, and if it never was.
                format: date-time
                type: string
              effective:
                description: >-
                  Values in effect for the settings whose defaults depend on spec.instances,
                  whether or not the spec sets them.
                properties:
                  detectionTier:
                    description: Value of spec.detection.tier.
                    type: string
                  durabilityMode:
                    description: >-
                      Value of spec.durability.mode. Auto becomes AsFound if spec.failover.mode is
                      DetectOnly.
                    type: string
                  readOnlyPrimary:
                    description: Value of spec.failover.readOnlyPrimary.
                    type: string
                  rebuild:
                    description: Value of spec.failover.rebuild.
                    type: string
                  replicationSettings:
                    description: Value of spec.detection.replicationSettings.
                    type: string
                required:
                - detectionTier
                - durabilityMode
                - readOnlyPrimary
                - rebuild
                - replicationSettings
                type: object
              epoch:
                description: |-
                  Counter that increases with every failover and switchover. A server promoted in a higher epoch supersedes all
                  earlier primaries.
                format: int64
                type: integer
              expectedFailoverSeconds:
                description: |-
                  Expected time from the start of a failover to a writable server, in seconds. It is estimated from the
                  transactions that the replicas have yet to apply and from their apply rates, and is 1 without such a backlog. It
                  is updated when it has doubled or halved, and is absent if no server would be promoted.
                format: int64
                type: integer
              firstStart:
                description: |-
                  Name of the MysqlFailover that made the first primary of a new cluster of instances writable. Nothing had
                  failed, so it is not shown as lastFailover.
                type: string
              formerSideId:
                description: >-
                  The value that standby.id had when spec.standby or spec.import was removed. It
                  is used again with spec.standby.
                type: string
              instances:
                description: The servers that Baton runs (spec.instances).
                items:
                  description: State of one server that Baton runs.
                  properties:
                    address:
                      description: Address of the server, as host:port. It changes when the pod is recreated.
                      type: string
                    clonePercent:
                      description: Progress of the running clone in percent, in steps of 5.
                      minimum: 0.0
                      type: integer
                    membership:
                      description: |-
                        Pending: not part of the replication topology. Joining: catching up; it serves no reads and cannot be promoted.
                        Member: a full member. Leaving: being removed; it serves no reads and cannot be promoted.
                      enum:
                      - Pending
                      - Joining
                      - Member
                      - Leaving
                      type: string
                    name:
                      description: Name of the instance, its pod and its PersistentVolumeClaim.
                      type: string
                    problem:
                      description: Reason why the instance does not work, if any.
                      properties:
                        message:
                          description: Description of the problem.
                          type: string
                        reason:
                          description: >-
                            Cause in CamelCase, for example ImagePullFailed. docs/conditions.md explains
                            each one.
                          type: string
                        since:
                          description: Time since which the problem has had this reason.
                          format: date-time
                          type: string
                      required:
                      - message
                      - reason
                      - since
                      type: object
                    revision:
                      description: >-
                        Name of the entry of rollout.revisions that the instance runs or is being
                        updated to.
                      type: string
                    role:
                      description: >-
                        Primary or Replica. Absent if the instance is not part of the replication
                        topology.
                      type: string
                    state:
                      description: |-
                        Current activity: Pending, Initializing, Restoring, Cloning, Starting, WarmingUp, CatchingUp, Running,
                        Unreachable, Stopping, Stopped or Failed.
                      type: string
                    version:
                      description: MySQL version that last ran on the volume. Absent until the instance has data.
                      type: string
                    volumeUsedPercent:
                      description: Used part of the volume in percent, rounded down to a multiple of 5.
                      minimum: 0.0
                      type: integer
                  required:
                  - membership
                  - name
                  - state
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              lastFailover:
                description: Summary of the most recent failover or switchover.
                properties:
                  from:
                    description: Address of the old primary.
                    type: string
                  phase:
                    description: Phase of that MysqlFailover, for example Succeeded.
                    type: string
                  record:
                    description: Name of the MysqlFailover that has the details.
                    type: string
                  time:
                    description: Start time.
                    format: date-time
                    type: string
                  to:
                    description: Address of the new primary.
                    type: string
                required:
                - phase
                - record
                - time
                type: object
              lastFailoverTime:
                description: >-
                  Start of the most recent failover that promoted a server. Switchovers do not
                  count.
                format: date-time
                type: string
              lastSwitchover:
                description: Summary of the most recent switchover.
                properties:
                  from:
                    description: Address of the old primary.
                    type: string
                  phase:
                    description: Phase of that MysqlFailover, for example Succeeded.
                    type: string
                  record:
                    description: Name of the MysqlFailover that has the details.
                    type: string
                  time:
                    description: Start time.
                    format: date-time
                    type: string
                  to:
                    description: Address of the new primary.
                    type: string
                required:
                - phase
                - record
                - time
                type: object
              observedGeneration:
                description: Value of metadata.generation that this status reflects.
                format: int64
                type: integer
              primary:
                description: Address of the current primary, as host:port.
                type: string
              primaryWorkload:
                description: |-
                  Replication channels from outside the cluster and scheduled events that run on the primary. Baton moves them to
                  a new primary. They are persisted here so that an operator that starts during a failover or switchover can still
                  move them.
                properties:
                  disabledEvents:
                    description: Events with status DISABLED; at most 500.
                    items:
                      description: A MySQL scheduled event.
                      properties:
                        name:
                          description: Name of the event.
                          type: string
                        schema:
                          description: Schema that contains the event.
                          type: string
                      required:
                      - name
                      - schema
                      type: object
                    type: array
                  enabledEvents:
                    description: Events with status ENABLED; at most 500.
                    items:
                      description: A MySQL scheduled event.
                      properties:
                        name:
                          description: Name of the event.
                          type: string
                        schema:
                          description: Schema that contains the event.
                          type: string
                      required:
                      - name
                      - schema
                      type: object
                    type: array
                  epoch:
                    description: |-
                      Epoch in which this workload was last observed on a writable primary. A value below status.epoch means that
                      Baton is still moving it to the new primary.
                    format: int64
                    type: integer
                  eventScheduler:
                    description: Whether event_scheduler is ON.
                    type: boolean
                  feeds:
                    description: Sources outside the cluster that the primary replicates from, as host:port.
                    items:
                      type: string
                    type: array
                required:
                - epoch
                type: object
              quarantined:
                description: |-
                  Servers with errant transactions (transactions that the primary lacks), such as a returned old primary or a
                  replica that a client wrote to. Baton does not promote them, rejoin them or route reads to them until you or
                  spec.failover.rebuild resolve the difference.
                items:
                  description: A server with errant transactions.
                  properties:
                    acknowledged:
                      description: |-
                        Whether a client may have seen the errant transactions commit. Impossible: it is proven that no commit was
                        confirmed to a client. Possible: review the transactions before you rebuild the server.
                      enum:
                      - Impossible
                      - Possible
                      type: string
                    address:
                      description: Address of the server, as host:port.
                      type: string
                    export:
                      description: Progress of exporting the errant transactions, if spec.failover.export is set.
                      properties:
                        job:
                          description: |-
                            Name of the export Job. To retry a failed export, delete the Job. An instance exports to its own volume
                            without a Job, and this name then only identifies the export.
                          type: string
                        message:
                          description: Error message of a failed export.
                          type: string
                        place:
                          description: "Location of the exported binary log: CLAIM/FILE on a PersistentVolumeClaim, or `s3://BUCKET/KEY`."
                          type: string
                        state:
                          description: "State of the export: Pending, Running, Succeeded or Failed."
                          enum:
                          - Pending
                          - Running
                          - Succeeded
                          - Failed
                          type: string
                      required:
                      - job
                      - place
                      - state
                      type: object
                    extra:
                      description: The errant transactions. Absent while their set may still grow.
                      properties:
                        count:
                          description: |-
                            Number of errant transactions. On MariaDB this is an upper bound, because the servers of a GTID domain share one
                            sequence.
                          format: int64
                          type: integer
                        set:
                          description: |-
                            GTID set of the errant transactions. On MariaDB the format is domain-server:first-last. Omitted if longer than
                            4096 bytes.
                          type: string
                      required:
                      - count
                      type: object
                    instructions:
                      description: >-
                        Commands to inspect and save the errant transactions and to rebuild the server
                        manually, in order.
                      items:
                        type: string
                      type: array
                    reason:
                      description: Explanation of the value of acknowledged.
                      type: string
                    rebuild:
                      description: >-
                        Progress of rebuilding the server with CLONE INSTANCE, if spec.failover.rebuild
                        is Clone.
                      properties:
                        began:
                          description: Start time of the rebuild. If absent, the server has not been changed.
                          format: date-time
                          type: string
                        donor:
                          description: Address of the server that the data is cloned from.
                          type: string
                        extra:
                          description: GTID set of the server's errant transactions when the rebuild began.
                          type: string
                        message:
                          description: Unmet precondition, or the reason for the failure.
                          type: string
                        serverUuid:
                          description: server_uuid of the server being rebuilt.
                          type: string
                        state:
                          description: |-
                            Waiting: a precondition is not met. Running: the clone is in progress; Baton persists this state before it
                            changes the server. Failed: manual action is needed, and if began is set, the server may have lost its data. To
                            retry, set spec.failover.rebuild to Never and back to Clone.
                          enum:
                          - Waiting
                          - Running
                          - Failed
                          type: string
                      required:
                      - state
                      type: object
                    record:
                      description: >-
                        Name of the MysqlFailover that replaced this server as the primary. Absent if
                        the server was a replica.
                      type: string
                  required:
                  - acknowledged
                  - address
                  - reason
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - address
                x-kubernetes-list-type: map
              rebuilt:
                description: |-
                  Name of the latest MysqlFailover whose old primary Baton began to rebuild (spec.failover.rebuild). Prevents a
                  second rebuild for the same failover.
                type: string
              restore:
                description: >-
                  Outcome of spec.restore. Until there is one, rollout shows its progress or its
                  problem.
                properties:
                  gtids:
                    description: GTID set of the restored server, which equals the planned one.
                    type: string
                  message:
                    description: Description of the outcome.
                    type: string
                  phase:
                    description: |-
                      Succeeded: the data came from the repository. Skipped: the cluster found volumes with data, or
                      backup.autoRestore found no backup.
                    enum:
                    - Succeeded
                    - Skipped
                    type: string
                required:
                - message
                - phase
                type: object
              rollout:
                description: Progress of creating, scaling and updating the instances.
                properties:
                  count:
                    description: Number of instances that exist.
                    minimum: 0.0
                    type: integer
                  inheritedOptions:
                    additionalProperties:
                      type: string
                    description: |-
                      MySQL options that came with the data, from an import, a backup or a clone. spec.instances.config overrides those
                      that can be changed.
                    type: object
                  lastNumber:
                    description: Highest number that an instance has had. Numbers are not reused.
                    minimum: 0.0
                    type: integer
                  problem:
                    description: Problem that keeps the instances from matching the spec.
                    properties:
                      message:
                        description: Description of the problem.
                        type: string
                      reason:
                        description: >-
                          Cause in CamelCase, for example ImagePullFailed. docs/conditions.md explains
                          each one.
                        type: string
                      since:
                        description: Time since which the problem has had this reason.
                        format: date-time
                        type: string
                    required:
                    - message
                    - reason
                    - since
                    type: object
                  progress:
                    description: "Short description of the current step, for example \"cloning shop-3: 40%\". Absent if there is nothing to do."
                    type: string
                  ready:
                    description: Number of working instances out of spec.instances.count, for example 2/3.
                    type: string
                  retainedClaims:
                    description: |-
                      PersistentVolumeClaims of removed instances that may hold data which exists nowhere else. Inspect and delete
                      them. Baton deletes one that has no confirmed commit of its own within a week.
                    items:
                      description: The PersistentVolumeClaim of a removed instance.
                      properties:
                        name:
                          description: Name of the PersistentVolumeClaim.
                          type: string
                        reason:
                          description: Reason why the claim was kept.
                          type: string
                      required:
                      - name
                      - reason
                      type: object
                    type: array
                  revision:
                    description: >-
                      Name of the entry of revisions that matches the spec. Absent until the spec has
                      passed validation.
                    type: string
                  revisions:
                    description: >-
                      The versions of spec.instances that are in use. A deleted pod is recreated from
                      its instance's revision.
                    items:
                      description: One version of the settings that a rolling update changes.
                      properties:
                        config:
                          additionalProperties:
                            type: string
                          description: MySQL options, including the derived innodb_buffer_pool_size.
                          type: object
                        image:
                          description: MySQL image.
                          type: string
                        metrics:
                          description: Whether the pods serve MySQL's metrics.
                          type: boolean
                        name:
                          description: Hash of all settings.
                          type: string
                        podHash:
                          description: "Hash of the settings that require a new pod: image, resources, PodTemplate, metrics and restart request."
                          type: string
                        podTemplate:
                          description: Content of the PodTemplate, as JSON.
                          type: string
                        resources:
                          description: Resources of the MySQL container.
                          properties:
                            limits:
                              additionalProperties:
                                not:
                                  maxLength: 0
                                  maximum: 0.0
                                  minLength: 1
                                  minimum: 1.0
                                pattern: >-
                                  a quantity such as 20Gi, 20G, 512Mi, 0.5 or 500m, without a B or a
                                  space^|^[0-9]{0,20}\.?[0-9]{1,24}([eE][-+]?[0-9]{1,3})?$|^[0-9]{1,19}(\.[0-9]{1,9})?(m|k|M|G|T|P|Ki|Mi|Gi|Ti|Pi)?$
                                x-kubernetes-preserve-unknown-fields: true
                              description: |-
                                Limits by resource name, for example memory: 8Gi. Unless config sets innodb_buffer_pool_size, the buffer pool
                                follows the memory limit, or else the memory request.
                              maxProperties: 16
                              type: object
                            requests:
                              additionalProperties:
                                not:
                                  maxLength: 0
                                  maximum: 0.0
                                  minLength: 1
                                  minimum: 1.0
                                pattern: >-
                                  a quantity such as 20Gi, 20G, 512Mi, 0.5 or 500m, without a B or a
                                  space^|^[0-9]{0,20}\.?[0-9]{1,24}([eE][-+]?[0-9]{1,3})?$|^[0-9]{1,19}(\.[0-9]{1,9})?(m|k|M|G|T|P|Ki|Mi|Gi|Ti|Pi)?$
                                x-kubernetes-preserve-unknown-fields: true
                              description: "Requests by resource name, for example cpu: 0.5."
                              maxProperties: 16
                              type: object
                          type: object
                        restart:
                          description: Value of the annotation mysql.baton.dev/restart.
                          type: string
                        version:
                          description: MySQL version in the image, once it is known.
                          type: string
                      required:
                      - image
                      - name
                      - podHash
                      - resources
                      type: object
                    type: array
                  selector:
                    description: Label selector of the instances' pods.
                    type: string
                  updated:
                    description: Number of instances that match the spec.
                    minimum: 0.0
                    type: integer
                required:
                - count
                - lastNumber
                - ready
                - selector
                - updated
                type: object
              semiSync:
                description: |-
                  Semi-sync configuration that Baton manages under spec.durability.mode SemiSync. A replica is listed here before
                  it may send ACKs, so that a failover knows every server that may hold a confirmed commit.
                properties:
                  ackers:
                    description: Addresses of the replicas that may send semi-sync ACKs.
                    items:
                      type: string
                    type: array
                  acks:
                    description: Minimum number of semi-sync ACKs that a commit on the primary waits for.
                    minimum: 0.0
                    type: integer
                  auto:
                    description: State of durability.mode Auto.
                    properties:
                      epoch:
                        description: Epoch to which status.semiSync applies.
                        minimum: 0.0
                        type: integer
                      found:
                        description: >-
                          Semi-sync settings from before Baton's first change, which it restores when it
                          stops managing them.
                        properties:
                          ackers:
                            description: Addresses of the servers with rpl_semi_sync_replica_enabled.
                            items:
                              type: string
                            type: array
                          afterSync:
                            description: True if rpl_semi_sync_source_wait_point was AFTER_SYNC.
                            type: boolean
                          enabled:
                            description: rpl_semi_sync_source_enabled on the primary.
                            type: boolean
                          timeoutMs:
                            description: rpl_semi_sync_source_timeout, in milliseconds.
                            minimum: 0.0
                            type: integer
                          waitCount:
                            description: rpl_semi_sync_source_wait_for_replica_count.
                            minimum: 0.0
                            type: integer
                          waitNoReplica:
                            description: rpl_semi_sync_source_wait_no_replica.
                            type: boolean
                        required:
                        - afterSync
                        - enabled
                        - timeoutMs
                        - waitCount
                        - waitNoReplica
                        type: object
                      protected:
                        description: |-
                          True if every commit that source has confirmed is on one of the ackers. It counts only if epoch equals
                          status.epoch. Otherwise the primary is alone, and is not replaced automatically.
                        type: boolean
                      revision:
                        description: Number of writes of status.semiSync.
                        minimum: 0.0
                        type: integer
                    required:
                    - epoch
                    - found
                    - protected
                    - revision
                    type: object
                  persistedReadOnly:
                    description: server_uuid of the servers on which Baton may have persisted super_read_only.
                    items:
                      type: string
                    type: array
                  source:
                    description: Address of the primary that this configuration applies to.
                    type: string
                  uuids:
                    additionalProperties:
                      type: string
                    description: >-
                      server_uuid by address, for servers that are pods. Identifies a pod that was
                      recreated with a new IP address.
                    type: object
                required:
                - acks
                - source
                type: object
              servers:
                description: All known servers, including discovered ones.
                items:
                  description: Observed state of one server.
                  properties:
                    address:
                      description: Address of the server, as host:port.
                      type: string
                    alias:
                      description: Display name, from spec.queries.serverAlias.
                      type: string
                    discovered:
                      description: |-
                        True if the server was found by discovery, and is neither listed in spec.servers nor selected by
                        spec.podSelector.
                      type: boolean
                    environment:
                      description: Environment, from spec.queries.environment.
                      type: string
                    maintenance:
                      description: True if the server is under maintenance.
                      type: boolean
                    notReplicating:
                      description: |-
                        True if the server is not the primary, and does not replicate or does not respond. The condition Replicating is
                        then False.
                      type: boolean
                    problems:
                      description: Descriptions of the server's current problems.
                      items:
                        type: string
                      type: array
                    promotion:
                      description: "Effective promotion rule: Must, Prefer, Neutral, PreferNot or MustNot."
                      type: string
                    region:
                      description: Region of the server.
                      type: string
                    role:
                      description: |-
                        Role in the topology: Primary, Replica, IntermediatePrimary (a replica with replicas of its own), CoPrimary
                        (replicates to and from the primary), Detached (has no source in this cluster) or Unknown.
                      type: string
                    source:
                      description: Address of the server's replication source.
                      type: string
                    state:
                      description: "Result of Baton's probes: Answering, Unreachable or Unknown."
                      type: string
                    tls:
                      description: |-
                        True if Baton has connected to the server with TLS. It then never connects in plaintext, unless tls.mode is
                        Disabled.
                      type: boolean
                    version:
                      description: MySQL or MariaDB version.
                      type: string
                    zone:
                      description: Zone (failure domain) of the server.
                      type: string
                  required:
                  - address
                  - role
                  - state
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - address
                x-kubernetes-list-type: map
              standby:
                description: Role and lag of a cluster that follows a source (spec.standby, spec.import).
                properties:
                  compared:
                    description: Outcome of the comparison of an import, if the data was equal.
                    type: string
                  currentUntil:
                    description: |-
                      Time up to which this side has every commit of the source. It is set while the lag exceeds maxLag, or the source
                      is not followed.
                    format: date-time
                    type: string
                  events:
                    description: Hashes of the names of the scheduled events that run on the primary side.
                    items:
                      type: string
                    type: array
                  export:
                    description: The export of the transactions that only this side had, as INSTANCE:PATH.
                    type: string
                  finalGtids:
                    description: >-
                      GTID set with which the previous primary side ended. The holder must have
                      exactly this set to become writable.
                    type: string
                  findings:
                    description: |-
                      Results of the check of an import: the size and expected duration of the copy, and each way in which the cluster
                      differs from the source. At most 64. Obstacles are in the condition StandbyReady.
                    items:
                      type: string
                    type: array
                  head:
                    description: >-
                      The instance that receives from the source. The other instances replicate from
                      it.
                    type: string
                  holder:
                    description: Identity of the side that holds the term. Absent if it is not known.
                    type: string
                  id:
                    description: Identity of this side.
                    type: string
                  lagSeconds:
                    description: |-
                      Upper bound of the lag in seconds, rounded up to a few steps so that the status rarely changes. The metric
                      baton_standby_lag_seconds is exact.
                    minimum: 0.0
                    type: integer
                  phase:
                    description: Current role of this side.
                    enum:
                    - Copying
                    - Standby
                    - Promoting
                    - Primary
                    - Demoting
                    type: string
                  promotedInEpoch:
                    description: Value of status.epoch when the head was promoted.
                    format: int64
                    type: integer
                  recopy:
                    description: The last value of the annotation mysql.baton.dev/recopy that has been handled.
                    type: string
                  retiredThrough:
                    description: The instances up to this number have an earlier copy, and are removed.
                    minimum: 0.0
                    type: integer
                  route:
                    description: "The way in which transactions arrive: Repository or Replication."
                    type: string
                  skipHash:
                    description: Hash of the values of skipDatabases and skipGtids for which compared holds.
                    type: string
                  term:
                    description: >-
                      Counter that increases with every change of sides. Only the side that holds the
                      highest term may be writable.
                    minimum: 0.0
                    type: integer
                  wouldLose:
                    description: |-
                      The commits that a promotion with acceptDataLoss would lose now, for example "at most the source's commits of the last
                      20 s".
                    type: string
                required:
                - id
                - phase
                - term
                type: object
            type: object
        required:
        - spec
        title: MysqlCluster
        type: object
        x-kubernetes-validations:
        - message: >-
            with spec.instances, metadata.name must start with a letter, contain no dots
            and have at most 48 characters, because it is the name of a Service
          rule: "!has(self.spec.instances) || self.metadata.name.matches('^[a-z]([-a-z0-9]{0,46}[a-z0-9])?$')"
        - message: >-
            metadata.name must not be longer than 52 characters, because it is part of the
            names of Services, MysqlFailovers and Jobs
          rule: self.metadata.name.size() <= 52
        - message: >-
            restore cannot be removed before it has finished, because the cluster would
            start empty; correct it, or delete the MysqlCluster
          rule: >-
            has(self.spec.restore) || !has(oldSelf.spec.restore) || has(oldSelf.status) &&
            has(oldSelf.status.restore)
        - message: >-
            standby can be removed only from the primary side; promote the cluster first,
            or delete it
          rule: >-
            has(self.spec.standby) || !has(oldSelf.spec.standby) || has(oldSelf.status) &&
            has(oldSelf.status.standby) && oldSelf.status.standby.phase == 'Primary'
        - message: import can be set only on a new cluster, and removed only after its promotion
          rule: "has(self.spec.__import__) ? has(oldSelf.spec.__import__) : !has(oldSelf.spec.__import__) || has(oldSelf.status) && has(oldSelf.status.standby) && oldSelf.status.standby.phase == 'Primary'"
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.rollout.selector
        specReplicasPath: .spec.instances.count
        statusReplicasPath: .status.rollout.count
      status: {}
