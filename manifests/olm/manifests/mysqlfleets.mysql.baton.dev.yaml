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
    - description: Clusters that the inventory lists
      jsonPath: .status.clusters
      name: Clusters
      type: integer
    - description: Objects whose cluster it does not list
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
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          An inventory of MySQL clusters, for each of which Baton keeps a MysqlCluster in
          this namespace.
        properties:
          spec:
            description: Where the inventory is, and what becomes of its clusters.
            properties:
              interval:
                default: 1m
                description: Time between two looks at it; 10s at least.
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
                description: When objects go whose cluster is not listed any more.
                properties:
                  after:
                    description: "So long after it vanished. Default: never."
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
                    description: Keep those whose cluster is not Ready.
                    type: boolean
                  maxShare:
                    default: 10
                    description: None goes while more than this part of all is missing, in percent.
                    maximum: 100.0
                    minimum: 0.0
                    type: integer
                type: object
              source:
                description: Where the clusters are listed.
                properties:
                  http:
                    description: JSON that a web server answers with.
                    properties:
                      pointer:
                        description: "Where the array of lines is in the answer, as a JSON pointer like /data/servers. Default: the answer itself."
                        maxLength: 256
                        pattern: ^(/[^/]*)+$
                        type: string
                      secretName:
                        description: "Secret in this namespace whose keys are sent as headers; ca.crt: the only authority that is trusted."
                        maxLength: 253
                        minLength: 1
                        type: string
                      singlePage:
                        description: |-
                          Reads only this URL and takes it for the complete inventory, even if the response announces further pages or rows. By default
                          Baton follows links to the next page within the same scheme, host and port.
                        type: boolean
                      url:
                        description: What is asked for, with GET.
                        maxLength: 2048
                        minLength: 1
                        pattern: ^https?://
                        type: string
                    required:
                    - url
                    type: object
                  seeds:
                    description: The lines themselves.
                    items:
                      description: One server of one cluster.
                      properties:
                        domain:
                          description: Domain of the cluster.
                          maxLength: 253
                          minLength: 1
                          type: string
                        host:
                          description: Host name or IP address of the server.
                          maxLength: 253
                          minLength: 1
                          type: string
                        name:
                          description: Name of the cluster.
                          maxLength: 63
                          minLength: 1
                          type: string
                        port:
                          default: 3306
                          description: Its port.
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
                    description: A query on a database that speaks MySQL's protocol.
                    properties:
                      query:
                        description: The query; its columns have the names of the values.
                        maxLength: 16384
                        minLength: 1
                        type: string
                      secretName:
                        description: >-
                          Secret in this namespace with the keys host, port, username, password and
                          database; ca.crt to check the server.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - query
                    - secretName
                    type: object
                type: object
                x-kubernetes-validations:
                - message: exactly one of sql, http and seeds must be given
                  rule: "[has(self.sql), has(self.http), has(self.seeds)].filter(x, x).size() == 1"
              template:
                description: >-
                  Spec of each MysqlCluster, but for clusterName, domain and servers, which the
                  inventory tells.
                type: object
                x-kubernetes-preserve-unknown-fields: true
            required:
            - source
            - template
            type: object
          status:
            description: How the inventory and the objects compare.
            properties:
              clusters:
                description: Clusters that the inventory lists.
                format: int64
                type: integer
              conditions:
                description: |-
                  Ready (every cluster of the inventory has its object), Reconciling (the inventory is still to be read) and Stalled (something
                  has to be corrected, see the message).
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
                description: Objects whose cluster it does not list.
                format: int64
                type: integer
              observedGeneration:
                description: The generation of the object that this status is about.
                format: int64
                type: integer
              problems:
                description: >-
                  Errors in the inventory, and MysqlClusters that could not be made to match it;
                  at most 20 entries.
                items:
                  type: string
                type: array
              warnings:
                description: >-
                  Parts of the inventory that were ignored or guessed, such as unknown columns.
                  They do not affect Ready.
                items:
                  type: string
                type: array
            type: object
        required:
        - spec
        title: MysqlFleet
        type: object
        x-kubernetes-validations:
        - message: "metadata.name must not be longer than 63 characters: it is a label of its clusters"
          rule: self.metadata.name.size() <= 63
    served: true
    storage: true
    subresources:
      status: {}
