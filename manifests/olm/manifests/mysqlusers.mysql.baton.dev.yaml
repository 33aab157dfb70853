# Generated from manifests/baton.yaml and crds/: BATON_BLESS=1 cargo test --features testing --test offline golden::
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: mysqlusers.mysql.baton.dev
spec:
  group: mysql.baton.dev
  names:
    categories:
    - baton
    kind: MysqlUser
    plural: mysqlusers
    shortNames:
    - myu
    singular: mysqluser
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterName
      name: Cluster
      type: string
    - jsonPath: .status.account
      name: Account
      type: string
    - jsonPath: .status.secretName
      name: Secret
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
        description: >-
          A MySQL account in a MysqlCluster, with exactly the listed grants and a Secret
          that an application can mount.
        properties:
          spec:
            description: The account, its grants and its Secret.
            properties:
              adopt:
                description: |-
                  If true, Baton takes over an account that already exists, and replaces its password and grants. An account with
                  administrative privileges is never taken over. Default: false.
                type: boolean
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
              copySecretTo:
                description: |-
                  Secrets in other namespaces that Baton fills with the keys of this user's Secret. Each must exist, and agree with
                  the annotation mysql.baton.dev/copy-of: NAMESPACE/NAME of this MysqlUser.
                items:
                  description: A Secret in another namespace.
                  properties:
                    name:
                      description: "Name of the Secret. Default: the name of this user's Secret."
                      maxLength: 253
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      type: string
                      x-kubernetes-validations:
                      - message: >-
                          must consist of lower-case letters, digits, dashes and dots, with a letter or
                          digit at each end
                        rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                    namespace:
                      description: Namespace of the Secret.
                      maxLength: 63
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                      x-kubernetes-validations:
                      - message: >-
                          must consist of lower-case letters, digits and dashes, with a letter or digit
                          at each end
                        rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                  required:
                  - namespace
                  type: object
                maxItems: 32
                type: array
              grants:
                description: All privileges of the account. Baton revokes any others.
                items:
                  description: Privileges on one database or table.
                  properties:
                    database:
                      description: |-
                        Name of the database; _ and % are not wildcards. Use "*" for the global privileges PROCESS, REPLICATION CLIENT,
                        SHOW DATABASES, REPLICATION SLAVE and FLUSH_TABLES.
                      maxLength: 64
                      minLength: 1
                      type: string
                    privileges:
                      description: >-
                        Privileges as in GRANT, in upper or lower case, for example `[SELECT, INSERT]`
                        or `[ALL]`.
                      items:
                        maxLength: 256
                        minLength: 1
                        type: string
                      maxItems: 32
                      minItems: 1
                      type: array
                    table:
                      description: "Name of a table or view, which must exist. Default: the whole database."
                      maxLength: 64
                      minLength: 1
                      type: string
                  required:
                  - database
                  - privileges
                  type: object
                maxItems: 128
                type: array
              host:
                default: "%"
                description: |-
                  Host part of the account: the clients that may log in, for example 10.0.% or 10.0.0.0/255.255.0.0. Immutable.
                  Default: %, which is any client.
                maxLength: 255
                minLength: 1
                pattern: ^[A-Za-z0-9_.%:/-]+$
                type: string
                x-kubernetes-validations:
                - message: must be one host or pattern without quotes, such as %, 10.0.% or 10.0.0.0/16
                  rule: self.matches('^[A-Za-z0-9_.%:/-]+$')
              keepOldPassword:
                description: |-
                  Time for which the previous password still works after a change, for example 1h. Needs MySQL 8.0.14 or later.
                  Default: it stops working at once.
                maxLength: 20
                pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                type: string
                x-kubernetes-validations:
                - message: >-
                    must be a duration in the units ms, s, m and h, such as 10s or 1h30m; a day is
                    24h
                  rule: self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$')
              maxConnections:
                description: "Maximum number of simultaneous connections to each server (MAX_USER_CONNECTIONS). Default: no limit of its own."
                maximum: 100000.0
                minimum: 0.0
                type: integer
              name:
                description: "MySQL user name. Immutable. Default: metadata.name."
                maxLength: 32
                minLength: 1
                pattern: ^[A-Za-z0-9_][A-Za-z0-9_.@$+-]*$
                type: string
                x-kubernetes-validations:
                - message: "must be a user name without quotes: letters, digits, underscores and, after the first character, . @ $ + -"
                  rule: self.matches('^[A-Za-z0-9_][A-Za-z0-9_.@$+-]*$')
              requireTls:
                description: |-
                  If true, the account can log in only over TLS (REQUIRE SSL). If false, Baton removes any such requirement.
                  Default: a new account has none, and an existing account keeps its own.
                type: boolean
              secretName:
                description: |-
                  Name of the Secret in this namespace with the key password. If it does not exist, Baton generates it with the
                  keys username, password, host, replica-host, port, database, uri and ca.crt. Baton never changes a Secret that it
                  did not generate. Default: metadata.name.
                maxLength: 253
                minLength: 1
                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                type: string
                x-kubernetes-validations:
                - message: >-
                    must consist of lower-case letters, digits, dashes and dots, with a letter or
                    digit at each end
                  rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
              whenDeleted:
                description: Handling of the data when its resource is deleted.
                enum:
                - Retain
                - Delete
                type: string
            required:
            - clusterName
            type: object
            x-kubernetes-validations:
            - message: clusterName is immutable; create a new MysqlUser
              rule: self.clusterName == oldSelf.clusterName
            - message: name is immutable; create a new MysqlUser
              rule: >-
                has(self.name) == has(oldSelf.name) && (!has(self.name) || self.name ==
                oldSelf.name)
            - message: host is immutable; create a new MysqlUser
              rule: self.host == oldSelf.host
          status:
            description: State of the account.
            properties:
              account:
                description: Name of the account, as user@host.
                type: string
              conditions:
                description: |-
                  Ready (the account matches the spec and the Secret), Reconciling (Baton is waiting, usually for the cluster) and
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
              secretCopies:
                description: >-
                  The Secrets of spec.copySecretTo that Baton may have filled, as NAMESPACE/NAME.
                  It empties one that leaves that list.
                items:
                  type: string
                type: array
              secretName:
                description: Name of the Secret with the password.
                type: string
            type: object
        required:
        - spec
        title: MysqlUser
        type: object
        x-kubernetes-validations:
        - message: >-
            MySQL limits a user name to 32 characters; shorten metadata.name or set
            spec.name
          rule: has(self.spec.name) || self.metadata.name.size() <= 32
    served: true
    storage: true
    subresources:
      status: {}
