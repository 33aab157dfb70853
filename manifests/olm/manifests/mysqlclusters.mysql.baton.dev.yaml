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
    - description: Servers that answer, of all known ones
      jsonPath: .status.answering
      name: Servers
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - description: >-
        Whether a failover would succeed now; the condition FailoverReady says how and
        what would be lost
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
    - jsonPath: .status.lastFailover.time
      name: Last-Failover
      type: date
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A MySQL replication cluster that Baton observes and keeps writable.
        properties:
          spec:
            description: The desired behaviour of one MySQL replication cluster.
            properties:
              clusterName:
                description: |-
                  Name that people and the compatible API use for the cluster. Unique among all clusters the operator serves; of two
                  clusters with the same name only the older one is served. Defaults to metadata.name.
                maxLength: 63
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: >-
                    clusterName must consist of letters, digits, dots, underscores and dashes, and
                    start and end with a letter or digit
                  rule: self.matches('^[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?$')
              credentials:
                description: The MySQL account that Baton uses.
                properties:
                  secretName:
                    description: |-
                      Secret in this namespace with the keys username and password, and optionally replication-username and
                      replication-password for replicas (else replicas keep the account they have). A changed Secret is used within
                      seconds.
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
                  replicationSettings: Report
                  tier: Standard
                  writeCanary: "Off"
                description: How quickly silence counts as failure.
                properties:
                  heartbeatInterval:
                    description: |-
                      Heartbeat interval of replication, from 100ms to 60s. Defaults to what suits the tier. Set on replicas that have
                      none of their own, and on all with replicationSettings Enforce.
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
                    default: Report
                    description: |-
                      Report: settings of replicas that hide a failure of their source are reported. Enforce: heartbeat interval, net
                      timeout and connect retry are set so that it is noticed.
                    enum:
                    - Report
                    - Enforce
                    type: string
                  stallAfter:
                    description: |-
                      How long commits must hang on a primary that answers before it counts as stalled, from 2s to 10m. Defaults to 5s;
                      where the server does not count its writes (performance_schema off, MariaDB) 30s at least.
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
                    default: Standard
                    description: "Fast, Standard or Relaxed: how often servers are looked at and how soon silence counts."
                    enum:
                    - Fast
                    - Standard
                    - Relaxed
                    type: string
                  writeCanary:
                    default: "Off"
                    description: |-
                      Enabled: Baton commits a row of its own (table baton.canary) on the primary every second, so that a stall is noticed
                      while no client writes. One such commit is under way at most. On and Off mean the same as Enabled and Disabled, but
                      need quotes in YAML.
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
                description: How servers beyond the given ones are found.
                properties:
                  addresses:
                    default: AsReported
                    description: |-
                      AsReported: addresses are used as servers report them. Resolve: host names are resolved to IP addresses (not
                      served by this version yet).
                    enum:
                    - AsReported
                    - Resolve
                    type: string
                  follow:
                    default: true
                    description: >-
                      Follow sources upward and replicas downward from the given servers or the
                      selected pods.
                    type: boolean
                  from:
                    default: ProcessList
                    description: |-
                      Where a server's replicas are read: ProcessList (its dump threads) or ReplicaHosts (SHOW REPLICAS, which needs
                      report_host on the replicas).
                    enum:
                    - ProcessList
                    - ReplicaHosts
                    type: string
                  ignore:
                    description: Regular expressions on host:port; servers that match one are never followed.
                    items:
                      maxLength: 256
                      minLength: 1
                      type: string
                    maxItems: 64
                    type: array
                  networks:
                    description: |-
                      Networks in which servers may be discovered, for example 10.20.0.0/16 or 2001:db8::/32. Baton sends its password to no
                      discovered address outside them; a host name must resolve into them. The given servers and the selected pods may be
                      anywhere. Defaults to any network.
                    items:
                      maxLength: 64
                      minLength: 1
                      type: string
                    maxItems: 64
                    type: array
                type: object
              domain:
                description: >-
                  Name by which clients reach the writable server, for hooks and people. Baton
                  does not resolve it.
                maxLength: 253
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: domain must be a DNS name
                  rule: >-
                    self.matches('^[A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9])?([.][A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9])?)*[.]?$')
              durability:
                default:
                  mode: AsFound
                description: What is guaranteed about acknowledged transactions.
                properties:
                  acks:
                    description: Replicas that must have a transaction before it is acknowledged. Defaults to 1.
                    maximum: 64.0
                    minimum: 1.0
                    type: integer
                  mode:
                    default: AsFound
                    description: |-
                      AsFound: Baton works out what the found settings guarantee and changes none. SemiSync: Baton sets lossless
                      semi-synchronous replication and keeps it: source side on at the primary alone, replicas that could become
                      primary acknowledge, one more than needed.
                    enum:
                    - AsFound
                    - SemiSync
                    type: string
                  zones:
                    description: >-
                      Zones, the primary's included, that must have a transaction before it is
                      acknowledged. Defaults to 1.
                    maximum: 16.0
                    minimum: 1.0
                    type: integer
                type: object
                x-kubernetes-validations:
                - message: "durability.zones must not be more than acks and the primary's zone: acks + 1"
                  rule: "!has(self.zones) || self.zones <= (has(self.acks) ? self.acks : 1) + 1"
                - message: durability.acks and durability.zones need durability.mode SemiSync
                  rule: self.mode == 'SemiSync' || !(has(self.acks) || has(self.zones))
              failover:
                default:
                  blockPeriod: 1h
                  detachLost: true
                  executor: Operator
                  intermediate: Automatic
                  keepRecords: 20
                  mode: Automatic
                  oldPrimary: Rejoin
                  priority: 0
                  readOnlyPrimary: DetectOnly
                  rebuild: Never
                  rebuildTimeout: 1h
                  stalledPrimary: Automatic
                description: What is done about failures.
                properties:
                  blockPeriod:
                    default: 1h
                    description: |-
                      No second automatic failover within this time after one that nobody acknowledged, unless the process of the
                      primary that it made is gone; even then three at most.
                    maxLength: 20
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                        24h
                      rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
                  dataLoss:
                    description: |-
                      A failover that may lose acknowledged transactions. Without a word about it, one that is known to lose some is refused
                      where commits wait for replicas, and accepted elsewhere.
                    enum:
                    - Refuse
                    - Accept
                    type: string
                  detachLost:
                    default: true
                    description: |-
                      Replicas that cannot follow the new primary are detached, which means that their receivers stay stopped, and
                      listed in the record. This version always does so.
                    type: boolean
                  executor:
                    default: Operator
                    description: |-
                      Operator: the operator itself makes another server writable; a Job does the rest where the operator is set up to
                      run Jobs. Job: a Job carries out the whole failover, and clients wait for its pod to start. Where it does not
                      start within 10 s, or dies, the operator goes on by itself.
                    enum:
                    - Operator
                    - Job
                    type: string
                  export:
                    description: |-
                      Where what only an old primary, or a replica that somebody wrote to, has is saved, as a binary log with a manifest
                      beside it. Without, it stays on that server, and status.quarantined says how to save it.
                    properties:
                      s3:
                        description: "Bucket of an object storage with the S3 protocol: AWS, MinIO, Ceph, Garage and others."
                        properties:
                          bucket:
                            description: Name of the bucket. It must exist.
                            maxLength: 63
                            minLength: 3
                            type: string
                            x-kubernetes-validations:
                            - message: "export.s3.bucket must be the name of a bucket: lower-case letters, digits, hyphens and dots"
                              rule: >-
                                self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                          endpoint:
                            description: |-
                              URL of the storage: scheme, host and port, without a path. Defaults to AWS. With the scheme http everybody on the way
                              can read the transactions.
                            maxLength: 300
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: export.s3.endpoint must be a URL like https://host:port, without a path
                              rule: >-
                                self.matches('^https?://([a-zA-Z0-9]([-a-zA-Z0-9.]*[a-zA-Z0-9])?|\\[[0-9a-fA-F:.]+\\])(:[0-9]{1,5})?$')
                          prefix:
                            description: "What the names of the objects begin with, like a folder: mysql/shop. Defaults to nothing."
                            maxLength: 512
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: >-
                                export.s3.prefix must be names of letters, digits and _ . = - with a / between
                                them
                              rule: self.matches('^[a-zA-Z0-9_][a-zA-Z0-9_.=-]*(/[a-zA-Z0-9_][a-zA-Z0-9_.=-]*)*$')
                          region:
                            default: us-east-1
                            description: Region of the bucket, as the storage names it.
                            maxLength: 63
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: export.s3.region must be the name of a region, like eu-central-1
                              rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                          secretName:
                            description: |-
                              Secret in this namespace with the keys access-key-id and secret-access-key, and optionally session-token, and
                              ca.crt for a storage whose certificate is from an authority of your own. The Job reads it when it starts.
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
                      volumeClaimName:
                        description: >-
                          PersistentVolumeClaim in this namespace. A Job writes to it as user and group
                          65532, unless the operator is configured otherwise.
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
                    - message: failover.export needs exactly one of volumeClaimName and s3
                      rule: has(self.volumeClaimName) != has(self.s3)
                  intermediate:
                    default: Automatic
                    description: |-
                      Automatic: replicas of a dead intermediate primary are given another source. DetectOnly: Baton only says that it
                      is dead.
                    enum:
                    - Automatic
                    - DetectOnly
                    type: string
                  keepRecords:
                    default: 20
                    description: >-
                      Finished MysqlFailover records that are kept, and as many finished switchovers
                      and operations whose names were generated.
                    maximum: 1000.0
                    minimum: 1.0
                    type: integer
                  mode:
                    default: Automatic
                    description: "Automatic: a dead primary is replaced. DetectOnly: Baton only says what it would do."
                    enum:
                    - Automatic
                    - DetectOnly
                    type: string
                  oldPrimary:
                    default: Rejoin
                    description: |-
                      Rejoin: the old primary is fenced, and made a replica when it has no transactions of its own. Fence: it is fenced.
                      Leave: it is left alone.
                    enum:
                    - Rejoin
                    - Fence
                    - Leave
                    type: string
                  priority:
                    default: 0
                    description: |-
                      Order among the clusters of this namespace when more of them need a failover than the operator runs at once. A
                      higher priority starts first, and a cluster that has waited for 10 s precedes all priorities. Default: 0.
                    maximum: 1000.0
                    minimum: 0.0
                    type: integer
                  readOnlyPrimary:
                    default: DetectOnly
                    description: |-
                      Automatic: a primary that refuses writes, as after a restart of all servers, is made writable again, once in
                      blockPeriod, if no other server has anything that it lacks. DetectOnly: a person does it.
                    enum:
                    - Automatic
                    - DetectOnly
                    type: string
                  rebuild:
                    default: Never
                    description: |-
                      Clone: an old primary with transactions of its own, which provably nobody was told are committed and which are saved
                      (export), is overwritten with the data of another server (CLONE INSTANCE, MySQL 8.0.17 and newer) and becomes a
                      replica. Never: a person does that.
                    enum:
                    - Never
                    - Clone
                    type: string
                  rebuildTimeout:
                    default: 1h
                    description: >-
                      Longest time that such a copy may take, from 1m to 168h. It is ended then, and
                      the server is left to a person.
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
                      The same for a primary that answers and whose commits hang, because its disk stalls or is full: Automatic or
                      DetectOnly.
                    enum:
                    - Automatic
                    - DetectOnly
                    type: string
                type: object
                x-kubernetes-validations:
                - message: >-
                    failover.rebuild Clone needs failover.export, because what is discarded is
                    saved before, and failover.oldPrimary Rejoin
                  rule: self.rebuild != 'Clone' || (has(self.export) && self.oldPrimary == 'Rejoin')
              hooks:
                description: Programs and requests that run when something happens to the cluster.
                items:
                  description: "One hook: when it runs, and exactly one thing to do."
                  properties:
                    dns:
                      description: A name in DNS that is made to lead to the new primary.
                      properties:
                        rfc2136:
                          description: Dynamic update of a zone; here its name must be given.
                          properties:
                            name:
                              description: Name whose address is set. Defaults to the cluster's domain.
                              maxLength: 253
                              minLength: 1
                              type: string
                            server:
                              description: Name server as host:port; it is asked over TCP.
                              maxLength: 262
                              minLength: 1
                              type: string
                            tsigSecretName:
                              description: "Secret in this namespace with the TSIG key: name, algorithm (hmac-sha256, -sha384 or -sha512), secret (Base64)."
                              maxLength: 253
                              minLength: 1
                              type: string
                            ttl:
                              default: 5s
                              description: Time to live.
                              maxLength: 20
                              pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                              type: string
                              x-kubernetes-validations:
                              - message: >-
                                  must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                                  24h
                                rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
                            zone:
                              description: Zone that is updated.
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
                      description: Events that run the hook, for example PostFailover.
                      items:
                        description: What a hook is about.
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
                      description: "Abort: a failure of a Pre hook refuses the operation. Ignore: a failure is only reported."
                      enum:
                      - Abort
                      - Ignore
                      type: string
                    http:
                      description: An HTTP request.
                      properties:
                        body:
                          description: >-
                            Body; $(NAME) stands for a hook variable. Defaults to all variables as JSON,
                            with GET to none.
                          maxLength: 16384
                          type: string
                        headers:
                          additionalProperties:
                            type: string
                          description: Headers.
                          maxProperties: 32
                          type: object
                        method:
                          default: POST
                          description: GET, POST, PUT, PATCH or DELETE.
                          pattern: ^(GET|POST|PUT|PATCH|DELETE)$
                          type: string
                        secretName:
                          description: Secret in this namespace whose keys are sent as headers.
                          maxLength: 253
                          minLength: 1
                          type: string
                        url:
                          description: Where to.
                          maxLength: 2048
                          minLength: 1
                          pattern: ^https?://
                          type: string
                      required:
                      - url
                      type: object
                    job:
                      description: A container.
                      properties:
                        args:
                          description: Arguments.
                          items:
                            maxLength: 4096
                            type: string
                          maxItems: 64
                          type: array
                        command:
                          description: Command; defaults to the image's.
                          items:
                            maxLength: 4096
                            type: string
                          maxItems: 64
                          type: array
                        env:
                          description: Environment beside the hook variables.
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
                          description: Environment from Secrets and ConfigMaps.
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
                          description: Image.
                          maxLength: 512
                          minLength: 1
                          type: string
                        serviceAccountName:
                          description: ServiceAccount of the pod; without one it gets no token.
                          maxLength: 253
                          minLength: 1
                          type: string
                      required:
                      - image
                      type: object
                    name:
                      description: Name, unique in the cluster.
                      maxLength: 40
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    "on":
                      description: >-
                        Another name for events. It needs quotes in YAML ("on"), because kubectl and
                        Helm read an unquoted on as true.
                      items:
                        description: What a hook is about.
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
                    podTemplateName:
                      description: A PodTemplate of this namespace.
                      maxLength: 253
                      minLength: 1
                      type: string
                    retries:
                      default: 0
                      description: How often a failed run is tried again.
                      maximum: 10.0
                      minimum: 0.0
                      type: integer
                    sql:
                      description: An SQL statement on another database.
                      properties:
                        params:
                          description: Names of hook variables, one for each ?.
                          items:
                            maxLength: 64
                            minLength: 1
                            type: string
                          maxItems: 32
                          type: array
                        secretName:
                          description: >-
                            Secret in this namespace with the keys host, port, username, password and
                            database.
                          maxLength: 253
                          minLength: 1
                          type: string
                        statement:
                          description: The statement, with ? for parameters.
                          maxLength: 16384
                          minLength: 1
                          type: string
                      required:
                      - secretName
                      - statement
                      type: object
                    timeout:
                      default: 1m
                      description: >-
                        A run that takes longer is ended and has failed. Where a failover or switchover
                        waits for it, the start of its pod counts, too.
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
                      description: Whether later hooks of the same event wait for this one.
                      type: boolean
                  required:
                  - name
                  type: object
                  x-kubernetes-validations:
                  - message: a hook must have exactly one of http, sql, dns, job and podTemplateName
                    rule: "[has(self.http), has(self.sql), has(self.dns), has(self.job), has(self.podTemplateName)].filter(given, given).size() == 1"
                  - message: >-
                      a hook needs exactly one of events and on; prefer events, because YAML reads an
                      unquoted on as true
                    rule: has(self.events) != has(self.on)
                  - message: "a hook with dns must have a name and be on PostPrimaryFailover or PostSwitchover: otherwise there is no new primary"
                    rule: "!has(self.dns) || has(self.dns.rfc2136.name) && (!has(self.on) || self.on.all(event, event in ['PostPrimaryFailover', 'PostSwitchover'])) && (!has(self.events) || self.events.all(event, event in ['PostPrimaryFailover', 'PostSwitchover']))"
                maxItems: 32
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              maintenance:
                description: Servers that Baton must leave alone for a while. Entries expire by themselves.
                items:
                  description: Servers under maintenance until a point in time.
                  properties:
                    owner:
                      description: Who, for people.
                      maxLength: 128
                      type: string
                    reason:
                      description: Why, for people.
                      maxLength: 256
                      minLength: 1
                      type: string
                    servers:
                      description: Servers as host:port, or as a host alone, which means every port of it.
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
                      description: When the maintenance ends by itself.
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
              paused:
                default: false
                description: No automatic action at all for this cluster. Observation goes on.
                type: boolean
              podSelector:
                description: |-
                  Instead of servers: pods of this namespace, whoever owns them. Each is one server at its pod IP; zone and region
                  come from its node.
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
                description: >-
                  Port of MySQL in the selected pods, of discovered servers that do not tell
                  theirs, and of the Services.
                maximum: 65535.0
                minimum: 1.0
                type: integer
              promotion:
                default:
                  relayLog: Wait
                  within: Anywhere
                description: Who may become primary.
                properties:
                  lagQuery:
                    description: >-
                      Query that returns a replica's lag in seconds, for instance from a heartbeat
                      table.
                    maxLength: 4096
                    minLength: 1
                    type: string
                  maxLag:
                    description: A candidate whose lag is at or above this is refused. Needs lagQuery.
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
                    description: "What happens when the chosen server has not applied everything it received: Wait until it has, or Refuse."
                    enum:
                    - Wait
                    - Refuse
                    type: string
                  rules:
                    description: Rules by server; the first that matches wins, none means Neutral.
                    items:
                      description: One rule.
                      properties:
                        match:
                          description: Which servers it is about.
                          properties:
                            host:
                              description: "Host name or IP address as a glob: * stands for any text, ? for one character."
                              maxLength: 253
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: >-
                                  match.host must be a host name or IP address in which * and ? may stand for
                                  other characters
                                rule: self.matches('^[A-Za-z0-9._:*?-]+$')
                            hostPattern:
                              description: |-
                                Regular expression that is searched for, ignoring case, in the server's address, its hostname variable and its
                                report_host, each with and without the port. For example ^db-(backup|report).
                              maxLength: 256
                              minLength: 1
                              type: string
                            labels:
                              additionalProperties:
                                type: string
                              description: Labels of the server or pod.
                              maxProperties: 32
                              minProperties: 1
                              type: object
                            region:
                              description: Region.
                              maxLength: 128
                              minLength: 1
                              type: string
                            serverUuid:
                              description: The server's UUID.
                              maxLength: 36
                              minLength: 36
                              type: string
                              x-kubernetes-validations:
                              - message: serverUuid must be a UUID
                                rule: self.matches('^[0-9A-Fa-f]{8}(-[0-9A-Fa-f]{4}){3}-[0-9A-Fa-f]{12}$')
                            zone:
                              description: Failure domain.
                              maxLength: 128
                              minLength: 1
                              type: string
                          type: object
                          x-kubernetes-validations:
                          - message: >-
                              match must name at least one of host, hostPattern, zone, region, labels and
                              serverUuid
                            rule: >-
                              has(self.host) || has(self.hostPattern) || has(self.zone) || has(self.region)
                              || has(self.labels) || has(self.serverUuid)
                        rule:
                          description: Must, Prefer, Neutral, PreferNot or MustNot become primary.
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
                    description: "How far from the lost primary a new one may be: Anywhere, Region, Zone."
                    enum:
                    - Anywhere
                    - Region
                    - Zone
                    type: string
                type: object
              queries:
                description: >-
                  Queries that read facts about the cluster from the servers themselves. Each
                  returns one row with one column.
                properties:
                  clusterName:
                    description: >-
                      Name of the cluster, asked on the primary. Shown in status.clusterName; not
                      asked when spec.clusterName is given.
                    maxLength: 4096
                    minLength: 1
                    type: string
                  domain:
                    description: >-
                      Domain of the cluster, asked on the primary. Shown in status.domain; not asked
                      when spec.domain is given.
                    maxLength: 4096
                    minLength: 1
                    type: string
                  environment:
                    description: Environment of the server, for people. Shown in status.servers.
                    maxLength: 4096
                    minLength: 1
                    type: string
                  promotionRule:
                    description: "Promotion rule of the server: must, prefer, neutral, prefer_not, must_not."
                    maxLength: 4096
                    minLength: 1
                    type: string
                  region:
                    description: Region of the server.
                    maxLength: 4096
                    minLength: 1
                    type: string
                  semiSyncPriority:
                    description: |-
                      Priority of the server as one that acknowledges semi-synchronous transactions, higher first; 0: never; none is 1.
                      For durability.mode SemiSync.
                    maxLength: 4096
                    minLength: 1
                    type: string
                  serverAlias:
                    description: Name of the server for people. Shown in status.servers.
                    maxLength: 4096
                    minLength: 1
                    type: string
                  zone:
                    description: Failure domain of the server.
                    maxLength: 4096
                    minLength: 1
                    type: string
                type: object
              repair:
                default:
                  replicas: Report
                description: What is repaired besides failures.
                properties:
                  replicas:
                    default: Report
                    description: |-
                      Replicas whose threads stopped without an error, or for want of a connection; that replicate from a server which
                      does not get what the primary writes; or that accept writes. Report: they are shown. Repair: they are started,
                      moved to the primary if their transactions allow it, set read only. Servers under maintenance are left alone.
                    enum:
                    - Report
                    - Repair
                    type: string
                type: object
              routing:
                description: Where clients are sent.
                properties:
                  consul:
                    description: Keys in Consul that tell the writable primary, in orchestrator's shape.
                    properties:
                      datacenters:
                        description: Datacenters whose keys are kept. Defaults to that of who answers.
                        items:
                          maxLength: 64
                          pattern: ^[A-Za-z0-9_-]+$
                          type: string
                        maxItems: 16
                        type: array
                      key:
                        description: The key. Defaults to mysql/master/ and the name of the MysqlCluster.
                        maxLength: 256
                        pattern: ^[A-Za-z0-9_-][A-Za-z0-9._-]*(/[A-Za-z0-9_-][A-Za-z0-9._-]*)*$
                        type: string
                      secretName:
                        description: >-
                          Secret in this namespace with an ACL `token`, the authority's certificates as
                          `ca.crt`, or both.
                        maxLength: 253
                        minLength: 1
                        type: string
                      url:
                        description: Its HTTP API, as http://HOST:PORT.
                        maxLength: 512
                        pattern: ^https?://[A-Za-z0-9.:\[\]_-]+/?$
                        type: string
                    required:
                    - url
                    type: object
                  dns:
                    description: A name in DNS that leads to the writable primary.
                    properties:
                      name:
                        description: Name whose address is set. Defaults to the cluster's domain.
                        maxLength: 253
                        minLength: 1
                        type: string
                      server:
                        description: Name server as host:port; it is asked over TCP.
                        maxLength: 262
                        minLength: 1
                        type: string
                      tsigSecretName:
                        description: "Secret in this namespace with the TSIG key: name, algorithm (hmac-sha256, -sha384 or -sha512), secret (Base64)."
                        maxLength: 253
                        minLength: 1
                        type: string
                      ttl:
                        default: 5s
                        description: Time to live.
                        maxLength: 20
                        pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                            24h
                          rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
                      zone:
                        description: Zone that is updated.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - server
                    - zone
                    type: object
                  maxReplicaLag:
                    description: >-
                      Replicas that lag more than this get no readers until they lag half as much.
                      Defaults to any lag.
                    maxLength: 20
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                        24h
                      rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
                  minReadable:
                    description: >-
                      When fewer replicas than this would be left, those that lag least stay.
                      Defaults to 1.
                    maximum: 64.0
                    minimum: 0.0
                    type: integer
                  primaryService:
                    description: |-
                      Name of a Service that Baton makes and keeps pointed at the writable primary, or at nobody while there is none.
                      A Service of this name that is not Baton's is left alone.
                    maxLength: 57
                    minLength: 1
                    pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                    type: string
                  proxies:
                    description: Proxies that are told the writable primary.
                    items:
                      description: A proxy that is told the writable primary.
                      properties:
                        haproxy:
                          description: An HAProxy, by its Runtime API.
                          properties:
                            address:
                              description: Its "stats socket" with "level admin" as host:port.
                              maxLength: 262
                              minLength: 1
                              type: string
                            server:
                              description: |-
                                The server that stands for the primary, as backend/server; its address and port are changed. Default: the name of
                                the MysqlCluster and "primary".
                              maxLength: 256
                              minLength: 3
                              pattern: ^[A-Za-z0-9_.:-]+/[A-Za-z0-9_.:-]+$
                              type: string
                          required:
                          - address
                          type: object
                        name:
                          description: Name, unique in the cluster.
                          maxLength: 63
                          minLength: 1
                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                          type: string
                        proxysql:
                          description: "Experimental: a ProxySQL, by its admin interface."
                          properties:
                            address:
                              description: Its admin interface as host:port.
                              maxLength: 262
                              minLength: 1
                              type: string
                            readerHostgroup:
                              description: >-
                                The hostgroup that has the replicas for reading, the same as behind
                                `replicaService`.
                              maximum: 2147483647.0
                              minimum: 0.0
                              type: integer
                            secretName:
                              description: Secret in this namespace with the admin interface's username and password.
                              maxLength: 253
                              minLength: 1
                              type: string
                            writerHostgroup:
                              description: The hostgroup that has the writable primary and nobody else.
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
                      - message: a proxy is either a haproxy or a proxysql
                        rule: has(self.haproxy) != has(self.proxysql)
                    maxItems: 16
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  replicaService:
                    description: |-
                      Name of a Service for reading, which Baton keeps pointed at the replicas that replicate. Those under maintenance,
                      in quarantine or delayed on purpose get no readers. A Service of this name that is not Baton's is left alone.
                    maxLength: 57
                    minLength: 1
                    pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                    type: string
                type: object
                x-kubernetes-validations:
                - message: primaryService and replicaService must differ
                  rule: "!(has(self.primaryService) && has(self.replicaService)) || self.primaryService != self.replicaService"
              servers:
                description: "Existing servers by address. One is enough: discovery finds the rest."
                items:
                  description: One server by address.
                  properties:
                    host:
                      description: Host name or IP address, without port and without brackets.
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
                      description: TCP port.
                      maximum: 65535.0
                      minimum: 1.0
                      type: integer
                    promotion:
                      description: How much a server is wanted as primary.
                      enum:
                      - Must
                      - Prefer
                      - Neutral
                      - PreferNot
                      - MustNot
                      type: string
                    region:
                      description: Region the server is in.
                      maxLength: 128
                      minLength: 1
                      type: string
                    zone:
                      description: Failure domain the server is in.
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
              tls:
                default:
                  mode: Preferred
                description: TLS of Baton's sessions and of replication.
                properties:
                  caSecretName:
                    description: |-
                      Secret in this namespace with the key ca.crt. Used only with mode VerifyCA or VerifyIdentity; otherwise the condition
                      TlsVerified reports that it is not used.
                    maxLength: 253
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: caSecretName must be the name of a Secret in this namespace
                      rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                  clientSecretName:
                    description: "Secret of type kubernetes.io/tls in this namespace with Baton's client certificate: tls.crt and tls.key."
                    maxLength: 253
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: clientSecretName must be the name of a Secret in this namespace
                      rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                  mode:
                    default: Preferred
                    description: |-
                      Disabled, Preferred (falls back to plaintext if the server has no TLS or the handshake fails), Required (accepts any
                      certificate), VerifyCA (the server's certificate is signed by the CA;
                      this version asks for the server's name in it, too) or VerifyIdentity (and is made out to the server's name).
                      Also restated in every change of a replica's source.
                    enum:
                    - Disabled
                    - Preferred
                    - Required
                    - VerifyCA
                    - VerifyIdentity
                    type: string
                type: object
                x-kubernetes-validations:
                - message: tls.mode VerifyCA and VerifyIdentity need tls.caSecretName
                  rule: "!(self.mode in ['VerifyCA', 'VerifyIdentity']) || has(self.caSecretName)"
                - message: tls.mode Disabled excludes tls.caSecretName and tls.clientSecretName
                  rule: >-
                    self.mode != 'Disabled' || !(has(self.caSecretName) ||
                    has(self.clientSecretName))
            required:
            - credentials
            type: object
            x-kubernetes-validations:
            - message: exactly one of servers and podSelector must be given
              rule: has(self.servers) != has(self.podSelector)
            - message: "podSelector must not be empty: it would select every pod of the namespace"
              rule: "!has(self.podSelector) || (has(self.podSelector.matchLabels) && size(self.podSelector.matchLabels) > 0) || (has(self.podSelector.matchExpressions) && size(self.podSelector.matchExpressions) > 0)"
            - message: "at least one server must be allowed to become primary: not all of them may be MustNot"
              rule: "!has(self.servers) || self.servers.exists(s, !has(s.promotion) || s.promotion != 'MustNot')"
            - message: promotion.maxLag needs promotion.lagQuery
              rule: "!has(self.promotion) || !has(self.promotion.maxLag) || has(self.promotion.lagQuery)"
            - message: routing.dns needs a name, or the cluster a domain
              rule: "!has(self.routing) || !has(self.routing.dns) || has(self.routing.dns.name) || has(self.domain)"
            - message: "discovery.addresses Resolve is not served by this version yet: name servers by IP address"
              rule: self.discovery.addresses != 'Resolve'
            - message: "failover.detachLost false is not served by this version yet: the receivers of replicas that cannot follow the new primary stay stopped"
              rule: self.failover.detachLost
          status:
            description: What is known of a cluster.
            properties:
              analyses:
                description: What is wrong now, most urgent first.
                items:
                  description: One thing that is wrong.
                  properties:
                    code:
                      description: Code of the analysis.
                      type: string
                    message:
                      description: The reason in words.
                      type: string
                    server:
                      description: Address of the server it is about.
                      type: string
                    since:
                      description: Since when.
                      format: date-time
                      type: string
                  required:
                  - code
                  - since
                  type: object
                type: array
              answering:
                description: Servers that answer, of all known ones, as 3/4.
                type: string
              binlogReaders:
                description: |-
                  Hosts of clients that read a binary log but are not replicas, such as Debezium, canal or mysqlbinlog. They have no effect on a
                  failover. On MariaDB and MySQL 5.6, a replica that Baton has never reached is listed here too.
                items:
                  type: string
                type: array
              clusterName:
                description: Name by which people and the compatible API know the cluster.
                type: string
              conditions:
                description: >-
                  Ready, FailoverReady, Replicating, Durable, Writable, Paused, TlsVerified,
                  Reconciling and Stalled.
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
                description: Name that clients use for writing.
                type: string
              epoch:
                description: Number of the reign; grows with every change of primary.
                format: int64
                type: integer
              lastFailover:
                description: The newest failover or switchover.
                properties:
                  from:
                    description: The old primary.
                    type: string
                  phase:
                    description: How far it is.
                    type: string
                  record:
                    description: Name of its record.
                    type: string
                  time:
                    description: When it began.
                    format: date-time
                    type: string
                  to:
                    description: The new primary.
                    type: string
                required:
                - phase
                - record
                - time
                type: object
              lastSwitchover:
                description: The newest switchover.
                properties:
                  from:
                    description: The old primary.
                    type: string
                  phase:
                    description: How far it is.
                    type: string
                  record:
                    description: Name of its record.
                    type: string
                  time:
                    description: When it began.
                    format: date-time
                    type: string
                  to:
                    description: The new primary.
                    type: string
                required:
                - phase
                - record
                - time
                type: object
              observedGeneration:
                description: The generation of the object that this status is about.
                format: int64
                type: integer
              primary:
                description: Address of the primary.
                type: string
              primaryWorkload:
                description: |-
                  Outside feeds and scheduled events that run on the primary. An operator that starts during a failover or switchover reads them
                  here, and moves them to the new primary.
                properties:
                  disabledEvents:
                    description: Events with status DISABLED; at most 500.
                    items:
                      description: A scheduled event of MySQL.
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
                      description: A scheduled event of MySQL.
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
                    description: >-
                      Epoch in which they were last seen on a writable primary. While it is below
                      status.epoch, they are being moved.
                    format: int64
                    type: integer
                  eventScheduler:
                    description: Whether event_scheduler is ON.
                    type: boolean
                  feeds:
                    description: Sources of the outside feeds, as host:port.
                    items:
                      type: string
                    type: array
                required:
                - epoch
                type: object
              quarantined:
                description: |-
                  Servers with transactions that the primary lacks: an old primary that is back, or a replica that somebody wrote
                  to. They are kept out until a person, or the policy, decides.
                items:
                  description: One server with transactions that the primary lacks.
                  properties:
                    acknowledged:
                      description: "Impossible: nobody was told that they are committed, provably. Possible: somebody may have been."
                      enum:
                      - Impossible
                      - Possible
                      type: string
                    address:
                      description: Address as host:port.
                      type: string
                    export:
                      description: Whether they are saved, where failover.export wishes for it.
                      properties:
                        job:
                          description: The Job that does it.
                          type: string
                        message:
                          description: Why it failed.
                          type: string
                        place:
                          description: PersistentVolumeClaim and file, or the object as s3://bucket/name.
                          type: string
                        state:
                          description: Pending, Running, Succeeded or Failed.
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
                      description: The transactions. Left out while they may become more.
                      properties:
                        count:
                          description: "How many they are. MariaDB: at most, for servers of a domain share their numbers."
                          format: int64
                          type: integer
                        set:
                          description: "As a GTID set; MariaDB: domain-server:first-last. Left out when it is very long."
                          type: string
                      required:
                      - count
                      type: object
                    instructions:
                      description: What to run, in order.
                      items:
                        type: string
                      type: array
                    reason:
                      description: Why.
                      type: string
                    rebuild:
                      description: How far overwriting the server is, where failover.rebuild wishes for it.
                      properties:
                        began:
                          description: "When it began; none: nothing was done to the server."
                          format: date-time
                          type: string
                        donor:
                          description: Address of the server whose data it gets.
                          type: string
                        extra:
                          description: What it had alone when it began, as a GTID set.
                          type: string
                        message:
                          description: What it waits for, or why it failed.
                          type: string
                        serverUuid:
                          description: server_uuid of the server that is overwritten.
                          type: string
                        state:
                          description: >-
                            Waiting, Running or Failed. Running is written before anything is done to the
                            server.
                          enum:
                          - Waiting
                          - Running
                          - Failed
                          type: string
                      required:
                      - state
                      type: object
                    record:
                      description: "Name of the MysqlFailover that replaced it; none: it was a replica."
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
                description: "Name of the MysqlFailover whose old primary was overwritten, or was to be (failover.rebuild): it is done once."
                type: string
              semiSync:
                description: >-
                  Who may acknowledge transactions, with durability.mode SemiSync. Written before
                  it takes effect.
                properties:
                  ackers:
                    description: Addresses of the servers that may acknowledge.
                    items:
                      type: string
                    type: array
                  acks:
                    description: Acknowledgements that a commit waits for there, at least.
                    minimum: 0.0
                    type: integer
                  source:
                    description: Address of the primary.
                    type: string
                  uuids:
                    additionalProperties:
                      type: string
                    description: "server_uuid by address, of those that are pods: one that is made anew has another address."
                    type: object
                required:
                - acks
                - source
                type: object
              servers:
                description: All known servers.
                items:
                  description: One known server.
                  properties:
                    address:
                      description: Address as host:port.
                      type: string
                    alias:
                      description: Name for people.
                      type: string
                    discovered:
                      description: "Found by discovery: neither `servers` nor `serverSelector` names it."
                      type: boolean
                    environment:
                      description: Environment.
                      type: string
                    problems:
                      description: What is wrong with it.
                      items:
                        type: string
                      type: array
                    promotion:
                      description: Promotion rule in effect.
                      type: string
                    region:
                      description: Region it is in.
                      type: string
                    role:
                      description: Primary, Replica, IntermediatePrimary, CoPrimary, Detached or Unknown.
                      type: string
                    source:
                      description: Address of the server it replicates from.
                      type: string
                    state:
                      description: Answering, Unreachable or Unknown.
                      type: string
                    version:
                      description: Version of MySQL.
                      type: string
                    zone:
                      description: Failure domain it is in.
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
            type: object
        required:
        - spec
        title: MysqlCluster
        type: object
        x-kubernetes-validations:
        - message: "metadata.name must not be longer than 52 characters: it is part of the names of Services, records and Jobs"
          rule: self.metadata.name.size() <= 52
    served: true
    storage: true
    subresources:
      status: {}
