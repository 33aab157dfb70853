# Generated from manifests/baton.yaml and crds/: BATON_BLESS=1 cargo test --features testing --test offline golden::
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: mysqlfleets.mysql.baton.dev
spec:
  group: mysql.baton.dev
  names:
    categories:
    - baton
    kind: MysqlFleet
    plural: mysqlfleets
    shortNames:
    - myfl
    singular: mysqlfleet
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Number of clusters in the inventory
      jsonPath: .status.clusters
      name: Clusters
      type: integer
    - description: Number of this fleet's MysqlClusters that are no longer in the inventory
      jsonPath: .status.missing
      name: Missing
      type: integer
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.protected
      name: Protected
      type: integer
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          An inventory of MySQL clusters. Baton maintains one MysqlCluster in this
          namespace for each listed cluster.
        properties:
          spec:
            description: >-
              Source of the inventory, and the template for the MysqlCluster objects created
              from it.
            properties:
              interval:
                default: 1m
                description: "Time between two reads of the inventory. Values below 10s count as 10s. Default: 1m."
                maxLength: 20
                pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                type: string
                x-kubernetes-validations:
                - message: >-
                    must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                    24h
                  rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
              prune:
                default:
                  keepWhenDown: false
                  maxShare: 10
                description: |-
                  Policy for deleting MysqlCluster objects whose cluster is no longer in the inventory. Nothing is deleted while
                  the inventory is empty, partial or unreadable, or has errors.
                properties:
                  after:
                    description: |-
                      Time for which a cluster must be missing from the inventory before its MysqlCluster is deleted, for example 24h.
                      For a cluster with Services or routing.deleteWhenPruned, the time counts only while its primary takes no writes.
                      Default: never delete.
                    maxLength: 20
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                        24h
                      rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
                  keepWhenDown:
                    default: false
                    description: "If true, a MysqlCluster that is not Ready is not deleted. Default: false."
                    type: boolean
                  maxShare:
                    default: 10
                    description: |-
                      Safety limit in percent. Nothing is deleted while more than this share of the fleet's MysqlCluster objects is
                      missing from the inventory. Any value above 0 allows one cluster. Default: 10.
                    maximum: 100.0
                    minimum: 0.0
                    type: integer
                type: object
              source:
                description: |-
                  Source of the inventory: exactly one of sql, http and seeds. Each row is one server, with the columns name (of
                  its cluster) and host. Optional columns are port and domain, and for sql and http also zone, region and
                  promotion, as in spec.servers of a MysqlCluster.
                properties:
                  http:
                    description: Reads the rows from an HTTP endpoint, as a JSON array of objects.
                    properties:
                      pointer:
                        description: "JSON pointer to the array of rows in the response, for example /data/servers. Default: the whole response."
                        maxLength: 256
                        pattern: ^(/[^/]*)+$
                        type: string
                        x-kubernetes-validations:
                        - message: must be a JSON pointer, which has a slash before each key, such as /data/servers
                          rule: self.matches('^(/[^/]*)+$')
                      secretName:
                        description: |-
                          Name of a Secret in this namespace whose entries are sent as headers. The key ca.crt is not sent: it holds the
                          only CA to trust.
                        maxLength: 253
                        minLength: 1
                        type: string
                      singlePage:
                        description: |-
                          If true, Baton reads only this URL and treats it as the complete inventory, even if the response announces more
                          pages or rows. By default, Baton follows next-page links with the same scheme, host and port.
                        type: boolean
                      url:
                        description: URL to fetch with GET.
                        maxLength: 2048
                        minLength: 1
                        pattern: ^https?://
                        type: string
                        x-kubernetes-validations:
                        - message: must be a URL that starts with https:// or http://
                          rule: self.matches('^https?://')
                    required:
                    - url
                    type: object
                  seeds:
                    description: Lists the rows inline.
                    items:
                      description: "An inventory row: one server of one cluster."
                      properties:
                        domain:
                          description: DNS name that applications use to reach the cluster's primary.
                          maxLength: 253
                          minLength: 1
                          type: string
                        host:
                          description: Host name or IP address of the server.
                          maxLength: 253
                          minLength: 1
                          type: string
                        name:
                          description: Name of the cluster. Rows with the same name form one cluster.
                          maxLength: 63
                          minLength: 1
                          type: string
                        port:
                          default: 3306
                          description: "MySQL port. Default: 3306."
                          maximum: 65535.0
                          minimum: 1.0
                          type: integer
                      required:
                      - host
                      - name
                      type: object
                    maxItems: 1024
                    minItems: 1
                    type: array
                  sql:
                    description: Reads the rows with an SQL query from a MySQL-compatible database.
                    properties:
                      query:
                        description: >-
                          SQL query that returns one row per server, for example SELECT cluster AS name,
                          ip AS host FROM servers.
                        maxLength: 16384
                        minLength: 1
                        type: string
                      secretName:
                        description: |-
                          Name of a Secret in this namespace with the keys host, port, username, password and database. With the optional
                          key ca.crt, TLS is required and verified.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - query
                    - secretName
                    type: object
                type: object
                x-kubernetes-validations:
                - message: exactly one of sql, http and seeds must be set
                  rule: "[has(self.sql), has(self.http), has(self.seeds)].filter(x, x).size() == 1"
              template:
                description: |-
                  Spec of each MysqlCluster. Omit clusterName, domain and servers, which come from the inventory. Strings can
                  use $(BATON_CLUSTER), $(BATON_CLUSTER_NAME), $(BATON_DOMAIN), and $(BATON_VAR_X) for a column x. The key labels
                  holds labels for the MysqlCluster.
                type: object
                x-kubernetes-preserve-unknown-fields: true
            required:
            - source
            - template
            type: object
          status:
            description: Result of synchronizing the MysqlCluster objects with the inventory.
            properties:
              clusters:
                description: Number of clusters in the inventory.
                format: int64
                type: integer
              conditions:
                description: |-
                  Ready (every cluster in the inventory has its MysqlCluster), Reconciling (the inventory has yet to be read) and
                  Stalled (an error needs your attention; see the message).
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
              missing:
                description: >-
                  Number of this fleet's MysqlCluster objects whose cluster is not in the
                  inventory.
                format: int64
                type: integer
              observedGeneration:
                description: Value of metadata.generation that this status reflects.
                format: int64
                type: integer
              problems:
                description: >-
                  Errors in the inventory, and MysqlCluster objects that could not be created or
                  updated; at most 20 entries.
                items:
                  type: string
                type: array
              protected:
                description: |-
                  Number of listed clusters that were healthy or had only warnings when the inventory was last read: they could
                  fail over, and their durability and backups were as configured.
                format: int64
                type: integer
              ready:
                description: >-
                  Number of listed clusters whose Ready condition was True when the inventory was
                  last read.
                format: int64
                type: integer
              unprotected:
                description: The first 20 of the other clusters, each with the reason of its worst finding.
                items:
                  type: string
                type: array
              warnings:
                description: |-
                  Parts of the inventory that were ignored or guessed, such as unknown columns, and clusters that are not pruned
                  because they take writes. They do not affect Ready.
                items:
                  type: string
                type: array
            type: object
        required:
        - spec
        title: MysqlFleet
        type: object
        x-kubernetes-validations:
        - message: >-
            metadata.name must not be longer than 63 characters, because it is used as a
            label value on the fleet's MysqlClusters
          rule: self.metadata.name.size() <= 63
    served: true
    storage: true
    subresources:
      status: {}
