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
        description: "What is registered about the MysqlCluster of the same name: servers that are left alone, promotion rules for a while, tags, pools."
        properties:
          spec:
            description: |-
              What is registered about a cluster and its servers. Entries whose time is over do not count, and go when the operator next
              writes.
            properties:
              alias:
                description: Another name of the cluster in orchestrator's API.
                maxLength: 128
                minLength: 1
                pattern: ^[^/\s]+$
                type: string
              candidates:
                description: Promotion rules of single servers. They win over all others but MustNot.
                items:
                  description: How much a server is wanted as primary for a while.
                  properties:
                    rule:
                      description: Must, Prefer, Neutral, PreferNot or MustNot become primary.
                      enum:
                      - Must
                      - Prefer
                      - Neutral
                      - PreferNot
                      - MustNot
                      type: string
                    server:
                      description: The server, as host:port.
                      maxLength: 262
                      minLength: 3
                      pattern: ^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$
                      type: string
                    until:
                      description: When it ends by itself.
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
                description: >-
                  What people and programs had Baton change about the cluster, newest last. Baton
                  writes it down, and keeps the newest 100.
                items:
                  description: Something that somebody had done.
                  properties:
                    at:
                      description: When.
                      format: date-time
                      type: string
                    by:
                      description: "Author and client address. Not verified: any editor can write this field. The operator's log has the authenticated callers."
                      maxLength: 256
                      type: string
                    said:
                      description: What else there is to say.
                      maxLength: 256
                      type: string
                    server:
                      description: To which server, as host:port. Without one to the whole cluster.
                      maxLength: 262
                      minLength: 3
                      type: string
                    what:
                      description: "What, by the name that orchestrator's audit has for it: begin-downtime."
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
                description: >-
                  Servers that Baton leaves alone, as those in spec.maintenance of the
                  MysqlCluster.
                items:
                  description: A server that is left alone for a while.
                  properties:
                    owner:
                      description: Who, for people.
                      maxLength: 128
                      minLength: 1
                      type: string
                    reason:
                      description: Why, for people.
                      maxLength: 256
                      minLength: 1
                      type: string
                    server:
                      description: The server, as host:port.
                      maxLength: 262
                      minLength: 3
                      pattern: ^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$
                      type: string
                    since:
                      description: Since when.
                      format: date-time
                      type: string
                    until:
                      description: When it ends by itself.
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
                description: "The same, for servers that somebody works on: one owner at a time."
                items:
                  description: A server that is left alone for a while.
                  properties:
                    owner:
                      description: Who, for people.
                      maxLength: 128
                      minLength: 1
                      type: string
                    reason:
                      description: Why, for people.
                      maxLength: 256
                      minLength: 1
                      type: string
                    server:
                      description: The server, as host:port.
                      maxLength: 262
                      minLength: 3
                      pattern: ^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$
                      type: string
                    since:
                      description: Since when.
                      format: date-time
                      type: string
                    until:
                      description: When it ends by itself.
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
                description: Servers in use for something.
                items:
                  description: Servers that somebody uses for something.
                  properties:
                    name:
                      description: Its name.
                      maxLength: 128
                      minLength: 1
                      type: string
                    servers:
                      description: Its servers in this cluster, as host:port.
                      items:
                        maxLength: 262
                        minLength: 3
                        type: string
                      maxItems: 128
                      type: array
                    until:
                      description: When it ends by itself.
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
                description: Words about servers, for people and their programs.
                items:
                  description: A word about a server.
                  properties:
                    name:
                      description: Its name.
                      maxLength: 128
                      minLength: 1
                      pattern: ^[^~=,\s][^=,]*$
                      type: string
                    server:
                      description: The server, as host:port.
                      maxLength: 262
                      minLength: 3
                      pattern: ^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$
                      type: string
                    value:
                      default: ""
                      description: Its value; may be empty.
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
