# Generated from manifests/baton.yaml and crds/: BATON_BLESS=1 cargo test --features testing --test offline golden::
apiVersion: operators.coreos.com/v1alpha1
kind: ClusterServiceVersion
metadata:
  annotations:
    alm-examples: |-
      [
        {
          "apiVersion": "mysql.baton.dev/v1alpha1",
          "kind": "MysqlCluster",
          "metadata": {
            "name": "shop"
          },
          "spec": {
            "credentials": {
              "secretName": "shop-baton"
            },
            "servers": [
              {
                "host": "db-1.example"
              }
            ]
          }
        },
        {
          "apiVersion": "mysql.baton.dev/v1alpha1",
          "kind": "MysqlBackup",
          "metadata": {
            "name": "shop-before-migration"
          },
          "spec": {
            "clusterName": "shop"
          }
        },
        {
          "apiVersion": "mysql.baton.dev/v1alpha1",
          "kind": "MysqlBackupSchedule",
          "metadata": {
            "name": "shop-nightly"
          },
          "spec": {
            "clusterName": "shop",
            "schedule": "0 2 * * *"
          }
        },
        {
          "apiVersion": "mysql.baton.dev/v1alpha1",
          "kind": "MysqlDatabase",
          "metadata": {
            "name": "orders"
          },
          "spec": {
            "characterSet": "utf8mb4",
            "clusterName": "shop"
          }
        },
        {
          "apiVersion": "mysql.baton.dev/v1alpha1",
          "kind": "MysqlFailover",
          "metadata": {
            "name": "shop-1"
          },
          "spec": {
            "candidate": "[2001:db8::1]:3306",
            "cause": {
              "analysis": "Forced",
              "reason": "the machine smells"
            },
            "clusterName": "shop",
            "skipHooks": true
          }
        },
        {
          "apiVersion": "mysql.baton.dev/v1alpha1",
          "kind": "MysqlFleet",
          "metadata": {
            "name": "by-query"
          },
          "spec": {
            "interval": "5m",
            "prune": {
              "after": "24h",
              "keepWhenDown": true,
              "maxShare": 5
            },
            "source": {
              "sql": {
                "query": "SELECT name FROM clusters",
                "secretName": "inventory"
              }
            },
            "template": {
              "credentials": {
                "secretName": "shop-baton"
              },
              "failover": {
                "mode": "DetectOnly"
              }
            }
          }
        },
        {
          "apiVersion": "mysql.baton.dev/v1alpha1",
          "kind": "MysqlOperation",
          "metadata": {
            "name": "move"
          },
          "spec": {
            "action": "Relocate",
            "clusterName": "shop",
            "reason": "db-1 has too many replicas",
            "requestedBy": "ada",
            "server": "db-3:3306",
            "source": "[2001:db8::1]:3306"
          }
        },
        {
          "apiVersion": "mysql.baton.dev/v1alpha1",
          "kind": "MysqlRegistration",
          "metadata": {
            "name": "shop"
          },
          "spec": {
            "alias": "webshop",
            "candidates": [
              {
                "rule": "Prefer",
                "server": "db-3:3306",
                "until": "2026-01-01T01:00:00Z"
              }
            ],
            "downtimes": [
              {
                "owner": "ada",
                "reason": "new disk",
                "server": "db-2:3306",
                "since": "2026-01-01T00:00:00Z",
                "until": "2026-01-01T02:00:00Z"
              }
            ],
            "maintenance": [
              {
                "owner": "ada",
                "reason": "upgrade",
                "server": "[2001:db8::1]:3306",
                "since": "2026-01-01T00:00:00Z",
                "until": "2026-01-01T00:10:00Z"
              }
            ],
            "pools": [
              {
                "name": "reports",
                "servers": [
                  "db-3:3306"
                ],
                "until": "2026-01-01T01:00:00Z"
              }
            ],
            "tags": [
              {
                "name": "role",
                "server": "db-3:3306",
                "value": "backup"
              },
              {
                "name": "old",
                "server": "db-3:3306"
              }
            ]
          }
        },
        {
          "apiVersion": "mysql.baton.dev/v1alpha1",
          "kind": "MysqlSwitchover",
          "metadata": {
            "name": "shop-move"
          },
          "spec": {
            "clusterName": "shop"
          }
        },
        {
          "apiVersion": "mysql.baton.dev/v1alpha1",
          "kind": "MysqlUser",
          "metadata": {
            "name": "orders"
          },
          "spec": {
            "clusterName": "shop",
            "grants": [
              {
                "database": "orders",
                "privileges": [
                  "SELECT",
                  "INSERT",
                  "UPDATE",
                  "DELETE"
                ]
              }
            ],
            "keepOldPassword": "1h",
            "secretName": "orders-db"
          }
        }
      ]
    capabilities: Seamless Upgrades
    categories: Database
    containerImage: localhost/baton:0.2.0
    description: Kubernetes operator that keeps MySQL replication clusters available
    operatorframework.io/suggested-namespace: baton
  name: baton.v0.2.0
spec:
  customresourcedefinitions:
    owned:
    - description: >-
        A MySQL replication cluster that Baton keeps writable by failing over when the
        primary fails. Baton creates the servers (instances), manages existing ones
        (servers or podSelector), or both.
      displayName: MysqlCluster
      kind: MysqlCluster
      name: mysqlclusters.mysql.baton.dev
      version: v1alpha1
    - description: >-
        The record of one failover of a MysqlCluster. Baton creates it for an automatic
        failover, and a user creates it to force one. Baton also creates one for each
        recovery of an intermediate primary, which users cannot request.
      displayName: MysqlFailover
      kind: MysqlFailover
      name: mysqlfailovers.mysql.baton.dev
      version: v1alpha1
    - description: >-
        A planned change of the primary of a MysqlCluster. Baton checks preconditions
        before it changes any server, and rolls back if the switchover fails before the
        new primary's first write.
      displayName: MysqlSwitchover
      kind: MysqlSwitchover
      name: mysqlswitchovers.mysql.baton.dev
      version: v1alpha1
    - description: >-
        A one-time replication operation on a server of a MysqlCluster, such as moving
        a replica or stopping, starting or repairing replication.
      displayName: MysqlOperation
      kind: MysqlOperation
      name: mysqloperations.mysql.baton.dev
      version: v1alpha1
    - description: >-
        An inventory of MySQL clusters. Baton maintains one MysqlCluster in this
        namespace for each listed cluster.
      displayName: MysqlFleet
      kind: MysqlFleet
      name: mysqlfleets.mysql.baton.dev
      version: v1alpha1
    - description: "Settings registered at run time for the MysqlCluster of the same name: downtimes, maintenance windows, temporary promotion rules, tags and pools."
      displayName: MysqlRegistration
      kind: MysqlRegistration
      name: mysqlregistrations.mysql.baton.dev
      version: v1alpha1
    - description: >-
        A MySQL account in a MysqlCluster, with exactly the listed grants and a Secret
        that an application can mount.
      displayName: MysqlUser
      kind: MysqlUser
      name: mysqlusers.mysql.baton.dev
      version: v1alpha1
    - description: A database (schema) in a MysqlCluster. Baton creates it if it does not exist.
      displayName: MysqlDatabase
      kind: MysqlDatabase
      name: mysqldatabases.mysql.baton.dev
      version: v1alpha1
    - description: >-
        One backup of a MysqlCluster into the repository of its spec.backup. Deleting
        this object cancels a running backup, and never deletes a finished one.
      displayName: MysqlBackup
      kind: MysqlBackup
      name: mysqlbackups.mysql.baton.dev
      version: v1alpha1
    - description: >-
        Creates MysqlBackups on a cron schedule. It runs one backup at a time, and
        makes up for missed runs with a single one.
      displayName: MysqlBackupSchedule
      kind: MysqlBackupSchedule
      name: mysqlbackupschedules.mysql.baton.dev
      version: v1alpha1
  description: "Discovers the topology of MySQL replication clusters, notices a dead or hung primary, promotes the replica that has every acknowledged write, and routes clients to it. The servers stay yours: machines by address, or pods that others own."
  displayName: Baton
  icon:
  - base64data: >-
      PHN2ZyB4bWxucz0iaHR0cDovL3d3dy53My5vcmcvMjAwMC9zdmciIHZpZXdCb3g9IjAgMCAzMiAzMiI+PHBhdGggZD0iTTUgMjcgMjcgNSIgc3Ryb2tlPSIjMmY2ZmIzIiBzdHJva2Utd2lkdGg9IjciIHN0cm9rZS1saW5lY2FwPSJyb3VuZCIvPjxwYXRoIGQ9Im05IDIzIDMtM204LTggMy0zIiBzdHJva2U9IiNmZmYiIHN0cm9rZS13aWR0aD0iNyIvPjwvc3ZnPgo=
    mediatype: image/svg+xml
  install:
    spec:
      clusterPermissions:
      - rules:
        - apiGroups:
          - mysql.baton.dev
          resources:
          - mysqlclusters
          - mysqlswitchovers
          - mysqloperations
          verbs:
          - get
          - list
          - watch
        - apiGroups:
          - mysql.baton.dev
          resources:
          - mysqlswitchovers
          - mysqloperations
          verbs:
          - create
        - apiGroups:
          - mysql.baton.dev
          resources:
          - mysqlregistrations
          verbs:
          - get
          - list
          - watch
          - create
          - update
        - apiGroups:
          - mysql.baton.dev
          resources:
          - mysqlswitchovers
          - mysqloperations
          verbs:
          - delete
        - apiGroups:
          - mysql.baton.dev
          resources:
          - mysqlclusters
          - mysqlfailovers
          verbs:
          - patch
        - apiGroups:
          - mysql.baton.dev
          resources:
          - mysqlfailovers
          verbs:
          - get
          - list
          - watch
          - create
          - patch
          - delete
        - apiGroups:
          - mysql.baton.dev
          resources:
          - mysqlclusters/status
          - mysqlfailovers/status
          - mysqlswitchovers/status
          - mysqloperations/status
          verbs:
          - update
        - apiGroups:
          - ""
          resources:
          - pods
          verbs:
          - get
          - list
          - watch
        - apiGroups:
          - ""
          resources:
          - secrets
          verbs:
          - get
        - apiGroups:
          - ""
          resources:
          - services
          verbs:
          - get
          - create
          - patch
        - apiGroups:
          - discovery.k8s.io
          resources:
          - endpointslices
          verbs:
          - get
          - list
          - create
          - patch
          - delete
        - apiGroups:
          - events.k8s.io
          resources:
          - events
          verbs:
          - create
          - patch
        - apiGroups:
          - ""
          resources:
          - nodes
          verbs:
          - get
          - list
          - watch
        - apiGroups:
          - discovery.k8s.io
          resources:
          - endpointslices/restricted
          verbs:
          - create
        serviceAccountName: baton
      deployments:
      - label:
          app.kubernetes.io/component: operator
          app.kubernetes.io/instance: baton
          app.kubernetes.io/name: baton
          app.kubernetes.io/version: "0.2.0"
        name: baton
        spec:
          replicas: 2
          revisionHistoryLimit: 3
          selector:
            matchLabels:
              app.kubernetes.io/instance: baton
              app.kubernetes.io/name: baton
          strategy:
            rollingUpdate:
              maxSurge: 1
              maxUnavailable: 0
            type: RollingUpdate
          template:
            metadata:
              annotations:
                kubectl.kubernetes.io/default-container: baton
              labels:
                app.kubernetes.io/component: operator
                app.kubernetes.io/instance: baton
                app.kubernetes.io/managed-by: kubectl
                app.kubernetes.io/name: baton
                app.kubernetes.io/version: "0.2.0"
            spec:
              affinity:
                podAntiAffinity:
                  preferredDuringSchedulingIgnoredDuringExecution:
                  - podAffinityTerm:
                      labelSelector:
                        matchLabels:
                          app.kubernetes.io/instance: baton
                          app.kubernetes.io/name: baton
                      topologyKey: kubernetes.io/hostname
                    weight: 100
                  - podAffinityTerm:
                      labelSelector:
                        matchLabels:
                          app.kubernetes.io/instance: baton
                          app.kubernetes.io/name: baton
                      topologyKey: topology.kubernetes.io/zone
                    weight: 50
              containers:
              - args:
                - operator
                env:
                - name: POD_NAME
                  valueFrom:
                    fieldRef:
                      fieldPath: metadata.name
                - name: POD_NAMESPACE
                  valueFrom:
                    fieldRef:
                      fieldPath: metadata.namespace
                - name: BATON_NAMESPACES
                  value: ""
                - name: BATON_LEASE_NAME
                  value: baton
                - name: BATON_LEASE_TIER
                  value: Fast
                - name: BATON_LOG_LEVEL
                  value: info
                - name: BATON_LOG_FORMAT
                  value: json
                - name: BATON_HEALTH_ADDRESS
                  value: "[::]:8080"
                - name: BATON_METRICS_ADDRESS
                  value: "[::]:9090"
                image: localhost/baton:0.2.0
                imagePullPolicy: IfNotPresent
                lifecycle:
                  preStop:
                    sleep:
                      seconds: 3
                livenessProbe:
                  failureThreshold: 30
                  httpGet:
                    path: /healthz
                    port: health
                  periodSeconds: 10
                  timeoutSeconds: 10
                name: baton
                ports:
                - containerPort: 9090
                  name: metrics
                - containerPort: 8080
                  name: health
                readinessProbe:
                  httpGet:
                    path: /readyz
                    port: health
                  periodSeconds: 2
                  timeoutSeconds: 10
                resources:
                  limits:
                    memory: 256Mi
                  requests:
                    cpu: 100m
                    memory: 64Mi
                securityContext:
                  allowPrivilegeEscalation: false
                  capabilities:
                    drop:
                    - ALL
                  readOnlyRootFilesystem: true
              enableServiceLinks: false
              securityContext:
                runAsNonRoot: true
                seccompProfile:
                  type: RuntimeDefault
              serviceAccountName: baton
              terminationGracePeriodSeconds: 40
              tolerations:
              - effect: NoExecute
                key: node.kubernetes.io/not-ready
                operator: Exists
                tolerationSeconds: 10
              - effect: NoExecute
                key: node.kubernetes.io/unreachable
                operator: Exists
                tolerationSeconds: 10
      permissions:
      - rules:
        - apiGroups:
          - coordination.k8s.io
          resources:
          - leases
          verbs:
          - create
        - apiGroups:
          - coordination.k8s.io
          resourceNames:
          - baton
          resources:
          - leases
          verbs:
          - get
          - list
          - watch
          - update
        - apiGroups:
          - ""
          resources:
          - configmaps
          verbs:
          - create
        - apiGroups:
          - ""
          resourceNames:
          - baton-recoveries
          resources:
          - configmaps
          verbs:
          - get
          - list
          - watch
          - patch
        serviceAccountName: baton
    strategy: deployment
  installModes:
  - supported: false
    type: OwnNamespace
  - supported: false
    type: SingleNamespace
  - supported: false
    type: MultiNamespace
  - supported: true
    type: AllNamespaces
  keywords:
  - mysql
  - mariadb
  - failover
  - high availability
  maturity: alpha
  minKubeVersion: "1.30.0"
  provider:
    name: Baton
  version: "0.2.0"
