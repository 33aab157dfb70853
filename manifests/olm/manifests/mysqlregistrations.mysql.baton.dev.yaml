# Generated from manifests/baton.yaml and crds/: BATON_BLESS=1 cargo test --features testing --test offline golden::
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: mysqlregistrations.mysql.baton.dev
spec:
  group: mysql.baton.dev
  names:
    categories:
    - baton
    kind: MysqlRegistration
    plural: mysqlregistrations
    shortNames:
    - myr
    singular: mysqlregistration
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "Settings registered at run time for the MysqlCluster of the same name: downtimes, maintenance windows, temporary promotion rules, tags and pools."
        properties:
          spec:
            description: |-
              Runtime settings for the MysqlCluster of the same name, set by hand or through the orchestrator-compatible API.
              Expired entries have no effect, and are removed when Baton next updates this object.
            properties:
              alias:
                description: Additional name of the cluster in the orchestrator-compatible API.
                maxLength: 128
                minLength: 1
                pattern: ^[^/\s]+$
                type: string
                x-kubernetes-validations:
                - message: must not contain slashes or spaces
                  rule: self.matches('^[^/\\s]+$')
              candidates:
                description: |-
                  Temporary promotion rules for individual servers (orchestrator's register-candidate). They override all other
                  rules, except a MustNot in the servers or promotion.rules of the MysqlCluster.
                items:
                  description: A temporary promotion rule for one server.
                  properties:
                    rule:
                      description: "Preference for promoting the server, highest first: Must, Prefer, Neutral, PreferNot, MustNot (never)."
                      enum:
                      - Must
                      - Prefer
                      - Neutral
                      - PreferNot
                      - MustNot
                      type: string
                    server:
                      description: Address of the server, as host:port.
                      maxLength: 262
                      minLength: 3
                      pattern: ^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$
                      type: string
                      x-kubernetes-validations:
                      - message: >-
                          must be an address with a port, as in the cluster's status.servers, such as
                          db-1:3306 or [2001:db8::1]:3306
                        rule: self.matches('^([A-Za-z0-9][A-Za-z0-9._-]*|\\[[0-9A-Fa-f:.]+\\]):[0-9]{1,5}$')
                    until:
                      description: Expiry time, in RFC 3339 format.
                      format: date-time
                      type: string
                  required:
                  - rule
                  - server
                  - until
                  type: object
                maxItems: 128
                type: array
                x-kubernetes-list-map-keys:
                - server
                x-kubernetes-list-type: map
              changes:
                description: |-
                  Audit log of the changes that users and scripts made to this cluster through Baton, oldest first. Baton writes
                  it and keeps the latest 100 entries.
                items:
                  description: An audit log entry.
                  properties:
                    at:
                      description: Time of the change.
                      format: date-time
                      type: string
                    by:
                      description: |-
                        User and client address. Not verified, because anyone who can edit this object can write this field. The
                        operator's log has the authenticated callers.
                      maxLength: 256
                      type: string
                    pod:
                      description: Name of the pod that had this address at the time of the change.
                      maxLength: 253
                      minLength: 1
                      type: string
                    said:
                      description: Details of the change, for example the owner, reason and end of a downtime.
                      maxLength: 256
                      type: string
                    server:
                      description: >-
                        Affected server, as host:port. Absent if the change applies to the whole
                        cluster.
                      maxLength: 262
                      minLength: 3
                      type: string
                    what:
                      description: >-
                        Type of the change, named as in orchestrator's audit log, for example
                        begin-downtime.
                      maxLength: 64
                      minLength: 1
                      type: string
                  required:
                  - at
                  - by
                  - what
                  type: object
                maxItems: 100
                type: array
              downtimes:
                description: |-
                  Server downtimes (orchestrator's begin-downtime). They have the same effect as spec.maintenance of the
                  MysqlCluster: Baton does not promote, repair or automatically fail over these servers.
                items:
                  description: A downtime or maintenance window of one server.
                  properties:
                    owner:
                      description: Person or tool responsible. Free text.
                      maxLength: 128
                      minLength: 1
                      type: string
                    reason:
                      description: Reason for the downtime or maintenance. Free text.
                      maxLength: 256
                      minLength: 1
                      type: string
                    server:
                      description: Address of the server, as host:port.
                      maxLength: 262
                      minLength: 3
                      pattern: ^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$
                      type: string
                      x-kubernetes-validations:
                      - message: >-
                          must be an address with a port, as in the cluster's status.servers, such as
                          db-1:3306 or [2001:db8::1]:3306
                        rule: self.matches('^([A-Za-z0-9][A-Za-z0-9._-]*|\\[[0-9A-Fa-f:.]+\\]):[0-9]{1,5}$')
                    since:
                      description: "Start time, in RFC 3339 format. Informational: a future time does not delay the effect."
                      format: date-time
                      type: string
                    until:
                      description: Expiry time, in RFC 3339 format.
                      format: date-time
                      type: string
                  required:
                  - owner
                  - reason
                  - server
                  - since
                  - until
                  type: object
                maxItems: 128
                type: array
                x-kubernetes-list-map-keys:
                - server
                x-kubernetes-list-type: map
              maintenance:
                description: |-
                  Servers under maintenance (orchestrator's begin-maintenance), each with one owner at a time. The effect is the
                  same as for downtimes.
                items:
                  description: A downtime or maintenance window of one server.
                  properties:
                    owner:
                      description: Person or tool responsible. Free text.
                      maxLength: 128
                      minLength: 1
                      type: string
                    reason:
                      description: Reason for the downtime or maintenance. Free text.
                      maxLength: 256
                      minLength: 1
                      type: string
                    server:
                      description: Address of the server, as host:port.
                      maxLength: 262
                      minLength: 3
                      pattern: ^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$
                      type: string
                      x-kubernetes-validations:
                      - message: >-
                          must be an address with a port, as in the cluster's status.servers, such as
                          db-1:3306 or [2001:db8::1]:3306
                        rule: self.matches('^([A-Za-z0-9][A-Za-z0-9._-]*|\\[[0-9A-Fa-f:.]+\\]):[0-9]{1,5}$')
                    since:
                      description: "Start time, in RFC 3339 format. Informational: a future time does not delay the effect."
                      format: date-time
                      type: string
                    until:
                      description: Expiry time, in RFC 3339 format.
                      format: date-time
                      type: string
                  required:
                  - owner
                  - reason
                  - server
                  - since
                  - until
                  type: object
                maxItems: 128
                type: array
                x-kubernetes-list-map-keys:
                - server
                x-kubernetes-list-type: map
              pools:
                description: >-
                  Named groups of servers, for use through the orchestrator-compatible API. They
                  do not affect failover.
                items:
                  description: A named group of servers.
                  properties:
                    name:
                      description: Name of the pool.
                      maxLength: 128
                      minLength: 1
                      type: string
                    servers:
                      description: Members of the pool that belong to this cluster, as host:port.
                      items:
                        maxLength: 262
                        minLength: 3
                        type: string
                      maxItems: 128
                      type: array
                    until:
                      description: Expiry time, in RFC 3339 format.
                      format: date-time
                      type: string
                  required:
                  - name
                  - servers
                  - until
                  type: object
                maxItems: 128
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              tags:
                description: >-
                  Name-value tags on servers, for use through the orchestrator-compatible API.
                  They do not affect failover.
                items:
                  description: A tag on one server.
                  properties:
                    name:
                      description: Name of the tag.
                      maxLength: 128
                      minLength: 1
                      pattern: ^[^~=,\s][^=,]*$
                      type: string
                      x-kubernetes-validations:
                      - message: must not contain = or commas, or start with ~ or a space
                        rule: self.matches('^[^~=,\\s][^=,]*$')
                    server:
                      description: Address of the server, as host:port.
                      maxLength: 262
                      minLength: 3
                      pattern: ^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$
                      type: string
                      x-kubernetes-validations:
                      - message: >-
                          must be an address with a port, as in the cluster's status.servers, such as
                          db-1:3306 or [2001:db8::1]:3306
                        rule: self.matches('^([A-Za-z0-9][A-Za-z0-9._-]*|\\[[0-9A-Fa-f:.]+\\]):[0-9]{1,5}$')
                    value:
                      default: ""
                      description: Value of the tag. May be empty.
                      maxLength: 256
                      type: string
                  required:
                  - name
                  - server
                  type: object
                maxItems: 1024
                type: array
                x-kubernetes-list-map-keys:
                - server
                - name
                x-kubernetes-list-type: map
            type: object
        required:
        - spec
        title: MysqlRegistration
        type: object
    served: true
    storage: true
