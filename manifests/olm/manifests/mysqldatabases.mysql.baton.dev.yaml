# Generated from manifests/baton.yaml and crds/: BATON_BLESS=1 cargo test --features testing --test offline golden::
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: mysqldatabases.mysql.baton.dev
spec:
  group: mysql.baton.dev
  names:
    categories:
    - baton
    kind: MysqlDatabase
    plural: mysqldatabases
    shortNames:
    - mydb
    singular: mysqldatabase
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterName
      name: Cluster
      type: string
    - jsonPath: .status.database
      name: Database
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].message
      name: Message
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A database (schema) in a MysqlCluster. Baton creates it if it does not exist.
        properties:
          spec:
            description: The database and its defaults.
            properties:
              characterSet:
                description: |-
                  Default character set of new tables, for example utf8mb4. A change does not convert existing tables. Default:
                  the server's for a new database; an existing database keeps its own.
                maxLength: 32
                minLength: 1
                pattern: ^[A-Za-z0-9_]+$
                type: string
                x-kubernetes-validations:
                - message: "must be MySQL's name alone, such as utf8mb4 or utf8mb4_bin: letters, digits and underscores"
                  rule: self.matches('^[A-Za-z0-9_]+$')
              clusterName:
                description: Name of the MysqlCluster in this namespace. Immutable.
                maxLength: 52
                minLength: 1
                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                type: string
                x-kubernetes-validations:
                - message: >-
                    must consist of lower-case letters, digits, dashes and dots, with a letter or
                    digit at each end
                  rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
              collation:
                description: "Default collation of new tables, for example utf8mb4_bin. Default: that of the character set."
                maxLength: 64
                minLength: 1
                pattern: ^[A-Za-z0-9_]+$
                type: string
                x-kubernetes-validations:
                - message: "must be MySQL's name alone, such as utf8mb4 or utf8mb4_bin: letters, digits and underscores"
                  rule: self.matches('^[A-Za-z0-9_]+$')
              name:
                description: "Name of the database. Immutable. Default: metadata.name."
                maxLength: 64
                minLength: 1
                type: string
              whenDeleted:
                default: Retain
                description: |-
                  Retain (default): the database outlives this object. Delete: it is dropped with all its tables when this object
                  is deleted, even if it existed before.
                enum:
                - Retain
                - Delete
                type: string
            required:
            - clusterName
            type: object
            x-kubernetes-validations:
            - message: clusterName is immutable; create a new MysqlDatabase
              rule: self.clusterName == oldSelf.clusterName
            - message: name is immutable; create a new MysqlDatabase
              rule: >-
                has(self.name) == has(oldSelf.name) && (!has(self.name) || self.name ==
                oldSelf.name)
          status:
            description: State of the database.
            properties:
              conditions:
                description: |-
                  Ready (the database matches the spec), Reconciling (Baton is waiting, usually for the cluster) and Stalled (an
                  error needs your attention; see the message).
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
              database:
                description: Name of the database.
                type: string
              observedGeneration:
                description: Value of metadata.generation that this status reflects.
                format: int64
                type: integer
              origin:
                description: How an account or a database came to be managed by Baton.
                enum:
                - Created
                - Adopted
                type: string
            type: object
        required:
        - spec
        title: MysqlDatabase
        type: object
        x-kubernetes-validations:
        - message: >-
            MySQL limits a database name to 64 characters; shorten metadata.name or set
            spec.name
          rule: has(self.spec.name) || self.metadata.name.size() <= 64
    served: true
    storage: true
    subresources:
      status: {}
