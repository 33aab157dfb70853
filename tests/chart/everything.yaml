---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: baton
  namespace: baton
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: baton
      app.kubernetes.io/instance: baton
  policyTypes: [Ingress, Egress]
  ingress:
    # For kubelet probes, and for load balancers that check which server is the primary.
    - ports:
        - port: health
    - ports:
        - port: metrics
      from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
    - ports:
        - port: api
      from:
        - ipBlock:
            cidr: 10.0.0.0/8
  egress:
    - ports:
      - port: 443
      - port: 6443
      - port: 4318
      - port: 53
        protocol: UDP
      - port: 3306
    # The other replicas of the operator.
    - ports:
        - port: health
      to:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: baton
              app.kubernetes.io/instance: baton
    # The instance managers.
    - ports:
        - port: 33070
      to:
        - podSelector:
            matchExpressions:
              - key: mysql.baton.dev/instance
                operator: Exists
          namespaceSelector: {}
    # The archivers, the backup Jobs and the proxies.
    - ports:
        - port: 33070
      to:
        - podSelector:
            matchExpressions:
              - key: mysql.baton.dev/component
                operator: Exists
          namespaceSelector: {}
---
# Hook pods need no other ingress.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: baton-hooks
  namespace: shop
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
spec:
  podSelector:
    matchExpressions:
      - key: mysql.baton.dev/hook
        operator: Exists
  policyTypes: [Ingress, Egress]
  egress:
    - ports:
      - port: 443
      - port: 53
        protocol: UDP
---
# Hook pods need no other ingress.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: baton-hooks
  namespace: billing
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
spec:
  podSelector:
    matchExpressions:
      - key: mysql.baton.dev/hook
        operator: Exists
  policyTypes: [Ingress, Egress]
  egress:
    - ports:
      - port: 443
      - port: 53
        protocol: UDP
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: baton
  namespace: baton
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: baton
      app.kubernetes.io/instance: baton
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "shop-mysql"
  namespace: "shop"
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: shop-mysql
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: baton-job
  namespace: shop
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: baton-job
  namespace: billing
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: baton
  namespace: baton
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: baton-view
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlclusters, mysqlfailovers, mysqlfleets, mysqloperations, mysqlregistrations, mysqlswitchovers]
    verbs: [get, list, watch]
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlbackups, mysqlbackupschedules, mysqldatabases, mysqlusers]
    verbs: [get, list, watch]
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlclusters/scale]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: baton-edit
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlclusters, mysqlfailovers, mysqlfleets, mysqloperations, mysqlregistrations, mysqlswitchovers]
    verbs: [create, update, patch, delete, deletecollection]
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlbackups, mysqlbackupschedules]
    verbs: [create, update, patch, delete, deletecollection]
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlclusters/scale]
    verbs: [update, patch]
---
# A separate role, because a MysqlUser grants access to the data and a MysqlDatabase can drop it. The built-in roles edit
# and admin have that access anyway: they can read the cluster's Secrets.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: baton-data
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [mysql.baton.dev]
    resources: [mysqldatabases, mysqlusers]
    verbs: [create, update, patch, delete, deletecollection]
---
# The built-in roles do not cover PodTemplates. A separate role, because a user who edits the PodTemplate of instances or of a
# hook can run any pod. The built-in roles edit and admin can do that anyway.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: baton-pod-templates
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [""]
    resources: [podtemplates]
    verbs: [get, list, watch, create, update, patch, delete, deletecollection]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: baton
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
rules:
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlclusters, mysqlswitchovers, mysqloperations]
    verbs: [get, list, watch]
  # For requests through the orchestrator API and the web UI, and for the switchover before a labeled primary pod is deleted.
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlswitchovers, mysqloperations]
    verbs: [create]
  # Stores the downtimes, promotion rules and tags that users set through the orchestrator API.
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlregistrations]
    verbs: [get, list, watch, create, update]
  # Deletes old requests, and the dry runs that the web UI creates to show a switchover's checks.
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlswitchovers, mysqloperations]
    verbs: [delete]
  # For pauses, maintenance and acknowledgments that users request in the web UI.
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlclusters, mysqlfailovers]
    verbs: [patch]
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlfleets]
    verbs: [get, list, watch]
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlclusters]
    verbs: [create, delete]
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlfleets/status]
    verbs: [update]
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlfailovers]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlclusters/status, mysqlfailovers/status, mysqlswitchovers/status, mysqloperations/status]
    verbs: [update]
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get]
  - apiGroups: [""]
    resources: [services]
    verbs: [get, create, patch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, create, patch, delete]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
  # patch sets the role label.
  - apiGroups: [""]
    resources: [pods]
    verbs: [create, patch, delete]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, create, patch, delete]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create, update]
  - apiGroups: [""]
    resources: [podtemplates, configmaps]
    verbs: [get]
  - apiGroups: [""]
    resources: [services]
    verbs: [delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, create, patch, delete]
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlbackups]
    verbs: [get, list, watch, create, delete]
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlbackupschedules]
    verbs: [list, watch]
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlbackups/status, mysqlbackupschedules/status]
    verbs: [update]
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [get, create, patch, delete]
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [get, create, delete]
  - apiGroups: [""]
    resources: [pods]
    verbs: [delete]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [get, create, patch, delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, create, patch, delete]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create, update]
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlusers, mysqldatabases]
    verbs: [get, list, watch, patch]
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlusers/status, mysqldatabases/status]
    verbs: [get, patch, update]
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlusers/finalizers, mysqldatabases/finalizers]
    verbs: [update]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create, update, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: baton-nodes
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch]
---
# Creates TokenReviews and SubjectAccessReviews, and nothing else.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: baton-reviews
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: system:auth-delegator
subjects:
  - kind: ServiceAccount
    name: baton
    namespace: baton
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: baton
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: baton
subjects:
  - kind: ServiceAccount
    name: baton
    namespace: baton
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: baton-nodes
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: baton-nodes
subjects:
  - kind: ServiceAccount
    name: baton
    namespace: baton
  - kind: ServiceAccount
    name: baton-job
    namespace: shop
  - kind: ServiceAccount
    name: baton-job
    namespace: billing
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: baton-job
  namespace: shop
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
rules:
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlclusters, mysqlfailovers, mysqlregistrations]
    verbs: [get]
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlclusters/status, mysqlfailovers/status]
    verbs: [update]
  # Finds the servers of a cluster that has a podSelector.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list]
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: ["shop-mysql"]
    verbs: [get]
  - apiGroups: [""]
    resources: [services]
    verbs: [get, patch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, create, patch]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: baton-job-create
  namespace: shop
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
rules:
  # delete ends a hook whose retries would come after the call for a later epoch.
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [get, list, create, delete]
  # Only for dry runs, which show whether a hook's pod would be admitted.
  - apiGroups: [""]
    resources: [pods]
    verbs: [create]
  # Reads the PodTemplates that hooks reference.
  - apiGroups: [""]
    resources: [podtemplates]
    verbs: [get]
  # Copies the end of a hook's output into the record's status.
  - apiGroups: [""]
    resources: [pods/log]
    verbs: [get]
  # Only Events show why a Job's pod cannot be created.
  - apiGroups: [""]
    resources: [events]
    verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: baton-job
  namespace: billing
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
rules:
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlclusters, mysqlfailovers, mysqlregistrations]
    verbs: [get]
  - apiGroups: [mysql.baton.dev]
    resources: [mysqlclusters/status, mysqlfailovers/status]
    verbs: [update]
  # Finds the servers of a cluster that has a podSelector.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list]
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: ["shop-mysql"]
    verbs: [get]
  - apiGroups: [""]
    resources: [services]
    verbs: [get, patch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, create, patch]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: baton-job-create
  namespace: billing
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
rules:
  # delete ends a hook whose retries would come after the call for a later epoch.
  - apiGroups: [batch]
    resources: [jobs]
    verbs: [get, list, create, delete]
  # Only for dry runs, which show whether a hook's pod would be admitted.
  - apiGroups: [""]
    resources: [pods]
    verbs: [create]
  # Reads the PodTemplates that hooks reference.
  - apiGroups: [""]
    resources: [podtemplates]
    verbs: [get]
  # Copies the end of a hook's output into the record's status.
  - apiGroups: [""]
    resources: [pods/log]
    verbs: [get]
  # Only Events show why a Job's pod cannot be created.
  - apiGroups: [""]
    resources: [events]
    verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: baton-lease
  namespace: baton
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
rules:
  # RBAC cannot restrict create by resourceNames.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  # list is required because the watch on the Lease starts with a list request.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: ["baton"]
    verbs: [get, list, watch, update]
  # The Leases of the shards and of the replicas. The names of the latter contain those of the pods.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, list, watch, update, patch, delete]
  # The ConfigMap that pauses all clusters. RBAC cannot restrict create by resourceNames.
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [create]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: ["baton-recoveries"]
    verbs: [get, list, watch, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: baton-job
  namespace: shop
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: baton-job
subjects:
  - kind: ServiceAccount
    name: baton-job
    namespace: shop
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: baton-job-create
  namespace: shop
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: baton-job-create
subjects:
  - kind: ServiceAccount
    name: baton
    namespace: baton
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: baton-job
  namespace: billing
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: baton-job
subjects:
  - kind: ServiceAccount
    name: baton-job
    namespace: billing
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: baton-job-create
  namespace: billing
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: baton-job-create
subjects:
  - kind: ServiceAccount
    name: baton
    namespace: baton
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: baton-lease
  namespace: baton
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: baton-lease
subjects:
  - kind: ServiceAccount
    name: baton
    namespace: baton
---
apiVersion: v1
kind: Service
metadata:
  name: baton-api
  namespace: baton
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
  annotations:
    example.org/internal: "true"
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local
  selector:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
  ports:
    - name: https
      port: 443
      targetPort: api
---
apiVersion: v1
kind: Service
metadata:
  name: baton-metrics
  namespace: baton
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
  annotations:
    prometheus.io/scrape: "true"
    prometheus.io/port: "9090"
    prometheus.io/path: /metrics
spec:
  clusterIP: None
  # Includes unready replicas, whose metrics are needed to diagnose them.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
  ports:
    - name: metrics
      port: 9090
      targetPort: metrics
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: baton
  namespace: baton
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
spec:
  replicas: 2
  revisionHistoryLimit: 3
  selector:
    matchLabels:
      app.kubernetes.io/name: baton
      app.kubernetes.io/instance: baton
  strategy:
    type: RollingUpdate
    rollingUpdate:
      # Keeps a ready replica available to take over during a rollout.
      maxUnavailable: 0
      maxSurge: 1
  template:
    metadata:
      labels:
        app.kubernetes.io/name: baton
        app.kubernetes.io/instance: baton
        app.kubernetes.io/version: "0.2.0"
        app.kubernetes.io/component: operator
        app.kubernetes.io/managed-by: kubectl
        team: databases
      annotations:
        kubectl.kubernetes.io/default-container: baton
        example.org/note: text
    spec:
      serviceAccountName: baton
      enableServiceLinks: false
      terminationGracePeriodSeconds: 40
      priorityClassName: system-cluster-critical
      imagePullSecrets:
        - name: registry
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: baton
                    app.kubernetes.io/instance: baton
            - weight: 50
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: baton
                    app.kubernetes.io/instance: baton
      topologySpreadConstraints:
        - labelSelector:
            matchLabels:
              app.kubernetes.io/instance: baton
              app.kubernetes.io/name: baton
          maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: DoNotSchedule
      tolerations:
        - key: node-role.kubernetes.io/control-plane
          operator: Exists
        - key: node.kubernetes.io/not-ready
          operator: Exists
          effect: NoExecute
          tolerationSeconds: 10
        - key: node.kubernetes.io/unreachable
          operator: Exists
          effect: NoExecute
          tolerationSeconds: 10
      containers:
        - name: baton
          image: "registry.example.org/baton@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
          imagePullPolicy: IfNotPresent
          args: [operator]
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
              value: "baton"
            - name: BATON_LEASE_TIER
              value: "Fast"
            - name: BATON_SHARDS
              value: "8"
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: BATON_LOG_LEVEL
              value: "info"
            - name: BATON_LOG_FORMAT
              value: "json"
            - name: BATON_HEALTH_ADDRESS
              value: "[::]:8080"
            - name: BATON_METRICS_ADDRESS
              value: "[::]:9090"
            - name: BATON_API_ADDRESS
              value: "[::]:3000"
            - name: BATON_API_AUTHENTICATION
              value: Token
            - name: BATON_API_TLS
              value: /etc/baton/api-tls
            - name: BATON_API_CLIENT_CA
              value: /etc/baton/api-client-ca/ca.crt
            - name: BATON_ORCHESTRATOR_SETTINGS
              value: /etc/baton/orchestrator-settings
            - name: OTEL_EXPORTER_OTLP_ENDPOINT
              value: "https://collector.example.org:4318"
            - name: OTEL_EXPORTER_OTLP_HEADERS
              valueFrom:
                secretKeyRef:
                  name: collector
                  key: headers
            - name: BATON_JOB_IMAGE
              value: "registry.example.org/baton@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
            - name: BATON_JOB_PULL_POLICY
              value: "IfNotPresent"
            - name: BATON_JOB_PULL_SECRETS
              value: "registry"
            - name: BATON_JOB_SERVICE_ACCOUNT
              value: "baton-job"
            - name: BATON_JOB_CPU
              value: "100m"
            - name: BATON_JOB_MEMORY
              value: "64Mi"
            - name: BATON_JOB_MEMORY_LIMIT
              value: "256Mi"
            - name: BATON_JOB_HOOK_RESOURCES
              value: "{\"limits\":{\"memory\":\"1Gi\"}}"
            - name: BATON_JOB_PLACEMENT
              value: "{\"tolerations\":[{\"key\":\"node-role.kubernetes.io/control-plane\",\"operator\":\"Exists\"}]}"
            - name: BATON_JOB_POD_ANNOTATIONS
              value: "{\"linkerd.io/inject\":\"disabled\"}"
            - name: BATON_JOB_POD_LABELS
              value: "{\"sidecar.istio.io/inject\":\"false\"}"
            - name: BATON_JOB_POD_SECURITY_CONTEXT
              value: "{\"runAsUser\":1234567}"
            - name: BATON_JOB_RESOURCES
              value: "{\"limits\":{\"cpu\":\"500m\"},\"requests\":{}}"
            - name: BATON_INSTANCE_IMAGE
              value: "registry.example.org/baton@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
            - name: BATON_BACKUP_IMAGE
              value: "registry.example.org/baton@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
            - name: BATON_PROXY_IMAGE
              value: "registry.example.org/baton@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
            - name: BATON_INSTANCE_PULL_POLICY
              value: "IfNotPresent"
            - name: BATON_INSTANCE_PULL_SECRETS
              value: "registry"
            - name: BATON_USERS
              value: "true"
            - name: RUST_BACKTRACE
              value: "1"
          ports:
            - name: metrics
              containerPort: 9090
            - name: health
              containerPort: 8080
            - name: api
              containerPort: 3000
          lifecycle:
            preStop:
              # Requests keep arriving until every node has removed the pod from its Service endpoints.
              sleep:
                seconds: 3
          # A restart does not help a process that gets no CPU time. One that hangs gives up its Lease by itself.
          livenessProbe:
            httpGet:
              path: /healthz
              port: health
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 30
          readinessProbe:
            httpGet:
              path: /readyz
              port: health
            periodSeconds: 2
            timeoutSeconds: 10
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 100m
              memory: 64Mi
          volumeMounts:
            - name: api-client-ca
              mountPath: /etc/baton/api-client-ca
              readOnly: true
            - name: api-tls
              mountPath: /etc/baton/api-tls
              readOnly: true
            - name: orchestrator-settings
              mountPath: /etc/baton/orchestrator-settings
              readOnly: true
      volumes:
        - name: api-client-ca
          secret:
            secretName: baton-api-clients
            defaultMode: 0440
        - name: api-tls
          secret:
            secretName: baton-api-tls
            defaultMode: 0440
        - name: orchestrator-settings
          secret:
            secretName: orchestrator-settings
            defaultMode: 0440
---
# Generated by `baton crds`; the fields are explained by `kubectl explain`.
---
# Generated by `baton crds`; the fields are explained by `kubectl explain`.
---
# Generated by `baton crds`; the fields are explained by `kubectl explain`.
---
# Generated by `baton crds`; the fields are explained by `kubectl explain`.
---
# Generated by `baton crds`; the fields are explained by `kubectl explain`.
---
# Generated by `baton crds`; the fields are explained by `kubectl explain`.
---
# Generated by `baton crds`; the fields are explained by `kubectl explain`.
---
# Generated by `baton crds`; the fields are explained by `kubectl explain`.
---
# Generated by `baton crds`; the fields are explained by `kubectl explain`.
---
# Generated by `baton crds`; the fields are explained by `kubectl explain`.
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: baton
  namespace: baton
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
    release: prometheus
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: baton
      app.kubernetes.io/instance: baton
  podMetricsEndpoints:
    - port: metrics
      interval: 15s
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: baton-instances
  namespace: baton
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
spec:
  namespaceSelector:
    any: true
  selector:
    matchExpressions:
      - {key: mysql.baton.dev/instance, operator: Exists}
  podTargetLabels: [mysql.baton.dev/cluster]
  podMetricsEndpoints:
    - port: metrics
      interval: 15s
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: baton-backups
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector: {}
    resourceRules:
      - apiGroups: [mysql.baton.dev]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [mysqlclusters, mysqlfleets]
      - apiGroups: [mysql.baton.dev]
        apiVersions: ["*"]
        operations: [CREATE]
        resources: [mysqlbackups]
  variables:
    # A fleet's template is checked too, because the operator copies it into clusters with its own permissions.
    - name: fleet
      expression: request.resource.resource == 'mysqlfleets'
    - name: new
      expression: "variables.fleet ? dyn(object.spec).template : dyn(object.spec)"
    # Another source gives a fleet other clusters, so its repositories count as new.
    - name: old
      expression: >-
        oldObject == null || variables.fleet && dyn(object.spec).source != dyn(oldObject.spec).source
        ? dyn({}) : variables.fleet ? dyn(oldObject.spec).template : dyn(oldObject.spec)
    - name: changed
      expression: >-
        ['backup', 'restore'].filter(field, variables.new[?field].orValue(null) != null && variables.new[?field] != variables.old[?field])
  validations:
    - expression: >-
        size(variables.changed) == 0 || authorizer.group('').resource('pods').namespace(request.namespace).check('create').allowed()
      message: "backups and restores run as pods, so setting or changing them requires permission to create pods in this namespace"
      reason: Forbidden
    - expression: >-
        request.resource.resource != 'mysqlbackups' || !has(variables.new.restoreOnly) ||
        authorizer.group('').resource('pods').namespace(request.namespace).check('create').allowed()
      message: "restoring a table gives access to all data, so it requires permission to create pods in this namespace"
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: baton-hooks
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [mysql.baton.dev]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [mysqlclusters, mysqlfleets]
  matchConditions:
    # A fleet's template is checked too, because the operator copies its hooks into clusters with its own permissions.
    - name: writes-hooks
      expression: >-
        request.resource.resource == 'mysqlfleets'
        ? has(object.spec.template.hooks) && object.spec.template.hooks != null && size(object.spec.template.hooks) > 0 &&
          (oldObject == null || !has(oldObject.spec.template.hooks) || object.spec.template.hooks != oldObject.spec.template.hooks)
        : has(object.spec.hooks) && size(object.spec.hooks) > 0 &&
          (oldObject == null || !has(oldObject.spec.hooks) || object.spec.hooks != oldObject.spec.hooks)
  validations:
    - expression: authorizer.group('batch').resource('jobs').namespace(request.namespace).check('create').allowed()
      message: "hooks run as Jobs, so adding or changing one requires permission to create Jobs in this namespace"
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: baton-instances
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector: {}
    resourceRules:
      - apiGroups: [mysql.baton.dev]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [mysqlclusters, mysqlfleets]
  variables:
    # A fleet's template is checked too, because the operator copies it into clusters with its own permissions.
    - name: fleet
      expression: request.resource.resource == 'mysqlfleets'
    - name: new
      expression: "variables.fleet ? dyn(object.spec).template : dyn(object.spec)"
    # Another source gives a fleet other clusters, so its instances count as new.
    - name: old
      expression: >-
        oldObject == null || variables.fleet && dyn(object.spec).source != dyn(oldObject.spec).source
        ? dyn({}) : variables.fleet ? dyn(oldObject.spec).template : dyn(oldObject.spec)
    - name: changed
      expression: >-
        variables.new.?instances.orValue(null) != null && variables.new.?instances != variables.old.?instances &&
        (variables.old.?instances.orValue(null) == null ||
        [variables.new.instances, variables.old.instances].exists(fields, fields.exists(key,
        !(key in ['count', 'stopped']) && variables.new.instances[?key] != variables.old.instances[?key])))
  validations:
    - expression: >-
        !variables.changed || authorizer.group('').resource('pods').namespace(request.namespace).check('create').allowed()
      message: "instances run as pods, so setting or changing them requires permission to create pods in this namespace; only count and stopped are exempt"
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: baton-proxy
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector: {}
    resourceRules:
      - apiGroups: [mysql.baton.dev]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [mysqlclusters, mysqlfleets]
  variables:
    # A fleet's template is checked too, because the operator copies it into clusters with its own permissions.
    - name: fleet
      expression: request.resource.resource == 'mysqlfleets'
    - name: new
      expression: "variables.fleet ? dyn(object.spec).template : dyn(object.spec)"
    # Another source gives a fleet other clusters, so its proxies count as new.
    - name: old
      expression: >-
        oldObject == null || variables.fleet && dyn(object.spec).source != dyn(oldObject.spec).source
        ? dyn({}) : variables.fleet ? dyn(oldObject.spec).template : dyn(oldObject.spec)
    - name: changed
      expression: >-
        variables.new.?routing.?proxy.orValue(null) != null && variables.new.?routing.?proxy != variables.old.?routing.?proxy
  validations:
    - expression: >-
        !variables.changed || authorizer.group('').resource('pods').namespace(request.namespace).check('create').allowed()
      message: "the proxy runs as pods, so setting or changing it requires permission to create pods in this namespace"
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: baton-references
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [mysql.baton.dev]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [mysqlclusters, mysqlfleets]
  matchConditions:
    # The operator copies a fleet's template, which was checked for the fleet's author.
    - name: not-the-operator
      expression: request.userInfo.username != 'system:serviceaccount:baton:baton'
  variables:
    - name: fleet
      expression: request.resource.resource == 'mysqlfleets'
    - name: new
      expression: "variables.fleet ? dyn(object.spec).template : dyn(object.spec)"
    # A cluster that a fleet adopts gets that fleet's addresses, so all its references count as new.
    - name: old
      expression: >-
        oldObject == null ||
        dyn(object.metadata).?labels[?'mysql.baton.dev/fleet'].orValue('') != '' &&
        dyn(object.metadata).labels[?'mysql.baton.dev/fleet'] != dyn(oldObject.metadata).?labels[?'mysql.baton.dev/fleet']
        ? dyn({}) : variables.fleet ? dyn(oldObject.spec).template : dyn(oldObject.spec)
    # Where a template names no Secret, a cluster of the fleet keeps the one that it has. That can be any Secret: "*".
    - name: unnamed
      expression: "variables.fleet ? '*' : ''"
    - name: newSource
      expression: variables.fleet && (oldObject == null || dyn(object.spec).source != dyn(oldObject.spec).source)
    - name: newInstances
      expression: >-
        variables.new.?instances.orValue(null) != null && variables.new.?instances != variables.old.?instances &&
        (variables.old.?instances.orValue(null) == null ||
        [variables.new.instances, variables.old.instances].exists(fields, fields.exists(key,
        !(key in ['count', 'stopped']) && variables.new.instances[?key] != variables.old.instances[?key])))
    - name: instances
      expression: "variables.newInstances ? variables.new.instances : dyn({})"
    # Instances use the account in NAME-operator without naming it. That Secret can be older than the cluster, and open
    # retained volumes. A fleet's clusters can have any name.
    - name: generated
      expression: >-
        [variables.new, variables.old].all(spec, spec.?instances.orValue(null) == null) ? '' :
        variables.fleet ? '*' : dyn(object.metadata).name + '-operator'
    # Whether the MySQL account is used with other addresses or for other purposes than before.
    - name: newUse
      expression: >-
        variables.newSource || variables.newInstances ||
        variables.new.?credentials != variables.old.?credentials ||
        variables.new.?tls != variables.old.?tls ||
        variables.new.?podSelector != variables.old.?podSelector ||
        variables.new.?port != variables.old.?port ||
        variables.new.?discovery != variables.old.?discovery ||
        variables.new.?queries != variables.old.?queries ||
        variables.new.?promotion.?lagQuery != variables.old.?promotion.?lagQuery ||
        variables.new.?failover.?export != variables.old.?failover.?export ||
        variables.new.?backup != variables.old.?backup ||
        variables.new.?standby.?repository != variables.old.?standby.?repository ||
        variables.new.?standby.?server != variables.old.?standby.?server ||
        variables.new[?'import'].hasValue() && variables.new[?'import'].?host != variables.old[?'import'].?host ||
        variables.new[?'import'].hasValue() && variables.new[?'import'].?port != variables.old[?'import'].?port ||
        variables.new[?'import'].hasValue() && variables.new[?'import'].?secretName != variables.old[?'import'].?secretName ||
        variables.new[?'import'].hasValue() && variables.new[?'import'].?tlsName != variables.old[?'import'].?tlsName ||
        variables.new[?'import'].hasValue() && variables.new[?'import'].?allowPlaintext != variables.old[?'import'].?allowPlaintext ||
        variables.new.?servers.orValue([]).exists(s, !variables.old.?servers.orValue([]).exists(o,
          o.host == s.host && o.?port == s.?port && (!s.?replicationAddress.hasValue() || o.?replicationAddress == s.?replicationAddress)))
    - name: export
      expression: >-
        variables.new.?failover.?export == variables.old.?failover.?export ? dyn({}) : variables.new.?failover.?export.orValue({})
    # A new instance image would get the secrets of an unchanged repository too.
    - name: repositories
      expression: >-
        ['backup', 'restore'].filter(field, variables.new[?field].orValue(null) != null &&
        (variables.newSource || variables.newInstances || variables.new[?field] != variables.old[?field])).map(field, variables.new[field]) +
        (variables.newUse && variables.new.?standby.?repository.orValue(null) != null ? [variables.new.standby.repository] : [])
    # The proxy uses its Secrets with the cluster's servers.
    - name: proxy
      expression: >-
        variables.new.?routing.?proxy.orValue(null) != null && (variables.newUse || variables.new.?routing.?proxy != variables.old.?routing.?proxy)
        ? variables.new.routing.proxy : dyn({})
    - name: hooks
      expression: >-
        (variables.new.?hooks.orValue(null) == null ? [] : variables.new.?hooks.value()).filter(h, !(h in (variables.old.?hooks.orValue(null) == null ? [] : variables.old.?hooks.value())))
    # The previous MySQL Secret counts too: the operator still tries its account when the new one is refused.
    - name: secrets
      expression: >-
        (variables.newSource
          ? [dyn(object.spec).source.?http.?secretName.orValue(''), dyn(object.spec).source.?sql.?secretName.orValue('')] : []) +
        (variables.newUse
          ? [variables.new.?credentials.?secretName.orValue(variables.unnamed), variables.new.?tls.?caSecretName.orValue(''),
             variables.new.?tls.?clientSecretName.orValue(''), variables.old.?credentials.?secretName.orValue(''),
             dyn(variables.generated)] : []) +
        (variables.newUse ? [variables.new.?standby.?server.?secretName.orValue('')] : []) +
        (variables.newUse || variables.new[?'import'] != variables.old[?'import'] ? [variables.new[?'import'].?secretName.orValue('')] : []) +
        [variables.instances.?certificateSecretName.orValue(''), variables.proxy.?certificateSecretName.orValue('')] +
        (variables.proxy.?accountSecretNames.orValue(null) == null ? [] : variables.proxy.?accountSecretNames.value()).map(s, dyn(s)) +
        (variables.instances.?initSql.orValue(null) == null ? [] : variables.instances.?initSql.value()).map(s, s.?secretName.orValue('')) +
        (variables.new.?routing.?consul.hasValue() && (variables.newSource || variables.new.?domain != variables.old.?domain ||
          variables.new.?otherDomains != variables.old.?otherDomains || variables.new.?queries.?domain != variables.old.?queries.?domain ||
          variables.new.?routing.?deleteWhenPruned != variables.old.?routing.?deleteWhenPruned ||
          variables.new.?routing.?consul != variables.old.?routing.?consul)
          ? [variables.new.routing.consul.?secretName.orValue(variables.unnamed)] : []) +
        (variables.new.?routing.?dns.hasValue() && (variables.newSource || variables.new.?domain != variables.old.?domain ||
          variables.new.?otherDomains != variables.old.?otherDomains || variables.new.?queries.?domain != variables.old.?queries.?domain ||
          variables.new.?routing.?deleteWhenPruned != variables.old.?routing.?deleteWhenPruned ||
          variables.new.?routing.?dns != variables.old.?routing.?dns)
          ? [variables.new.routing.dns.?tsigSecretName.orValue(variables.unnamed)] : []) +
        (variables.new.?routing.?proxies.orValue(null) == null ? [] : variables.new.?routing.?proxies.value())
          .filter(p, p.?proxysql.hasValue() && !(p in (variables.old.?routing.?proxies.orValue(null) == null ? [] : variables.old.?routing.?proxies.value())))
          .map(p, p.proxysql.?secretName.orValue(variables.unnamed)) +
        (variables.export.?s3.hasValue() ? [variables.export.s3.?secretName.orValue(variables.unnamed)] : []) +
        [variables.export.?encryption.?secretName.orValue('')] +
        variables.repositories.map(r, r.?s3.?secretName.orValue('')) +
        variables.repositories.map(r, r.?gcs.?secretName.orValue('')) +
        variables.repositories.map(r, r.?azure.?secretName.orValue('')) +
        variables.repositories.map(r, r.?encryption.?secretName.orValue('')) +
        variables.hooks.map(h, h.?http.?secretName.orValue('')) +
        variables.hooks.map(h, h.?sql.?secretName.orValue('')) +
        variables.hooks.map(h, h.?dns.?rfc2136.?tsigSecretName.orValue(''))
    # RESOURCE/NAME of every reference to check. CEL has no flatten() in Kubernetes 1.30, hence join() and split().
    - name: references0
      expression: >-
        (variables.secrets.map(name, 'secrets/' + (name == null ? variables.unnamed : name)) +
        [variables.export.?volumeClaimName.orValue('')].map(name, name != null, 'persistentvolumeclaims/' + name) +
        [variables.instances.?podTemplateName.orValue('')].map(name, name != null, 'podtemplates/' + name) +
        (variables.instances.?initSql.orValue(null) == null ? [] : variables.instances.?initSql.value()).map(s, s.?configMapName.orValue('')).map(name, name != null, 'configmaps/' + name) +
        variables.hooks.map(h, h.?podTemplateName.orValue('')).map(name, name != null, 'podtemplates/' + name) +
        variables.repositories.map(r, r.?volume.?claimName.orValue('')).map(name, name != null, 'persistentvolumeclaims/' + name) +
        variables.repositories.map(r, r.?serviceAccountName.orValue('')).map(name, name != null, 'serviceaccounts/' + name) +
        variables.hooks.map(h, h.?job.?serviceAccountName.orValue('')).map(name, name != null, 'serviceaccounts/' + name) +
        variables.hooks.map(h, (
          (h.?job.?env.orValue(null) == null ? [] : h.?job.?env.value()).map(e, e.?valueFrom.?configMapKeyRef.?name.hasValue(), 'configmaps/' + e.valueFrom.configMapKeyRef.name) +
          (h.?job.?envFrom.orValue(null) == null ? [] : h.?job.?envFrom.value()).map(e, e.?configMapRef.?name.hasValue(), 'configmaps/' + e.configMapRef.name) +
          (h.?job.?env.orValue(null) == null ? [] : h.?job.?env.value()).map(e, e.?valueFrom.?secretKeyRef.?name.hasValue(), 'secrets/' + e.valueFrom.secretKeyRef.name) +
          (h.?job.?envFrom.orValue(null) == null ? [] : h.?job.?envFrom.value()).map(e, e.?secretRef.?name.hasValue(), 'secrets/' + e.secretRef.name) +
          ['']).join(' ')).join(' ').split(' ')
        ).filter(r, r.matches('^[a-z]+/.'))
    # Each list is the previous one without its first reference.
    - name: references1
      expression: variables.references0.filter(r, r != variables.references0[0])
    - name: references2
      expression: variables.references1.filter(r, r != variables.references1[0])
    - name: references3
      expression: variables.references2.filter(r, r != variables.references2[0])
    - name: references4
      expression: variables.references3.filter(r, r != variables.references3[0])
    - name: references5
      expression: variables.references4.filter(r, r != variables.references4[0])
    - name: references6
      expression: variables.references5.filter(r, r != variables.references5[0])
    - name: references7
      expression: variables.references6.filter(r, r != variables.references6[0])
    - name: references8
      expression: variables.references7.filter(r, r != variables.references7[0])
    - name: references9
      expression: variables.references8.filter(r, r != variables.references8[0])
    - name: references10
      expression: variables.references9.filter(r, r != variables.references9[0])
    - name: references11
      expression: variables.references10.filter(r, r != variables.references10[0])
    - name: references12
      expression: variables.references11.filter(r, r != variables.references11[0])
  validations:
    - expression: >-
        size(variables.references0) == 0 || authorizer.group('').resource(variables.references0[0].split('/', 2)[0])
        .namespace(request.namespace).name(variables.references0[0].split('/', 2)[1]).check('get').allowed()
      messageExpression: "'Baton would use ' + variables.references0[0] + ' on your behalf: this change requires that you have permission to get it'"
      message: this change requires permission to get every object that it references
      reason: Forbidden
    - expression: >-
        size(variables.references1) == 0 || authorizer.group('').resource(variables.references1[0].split('/', 2)[0])
        .namespace(request.namespace).name(variables.references1[0].split('/', 2)[1]).check('get').allowed()
      messageExpression: "'Baton would use ' + variables.references1[0] + ' on your behalf: this change requires that you have permission to get it'"
      message: this change requires permission to get every object that it references
      reason: Forbidden
    - expression: >-
        size(variables.references2) == 0 || authorizer.group('').resource(variables.references2[0].split('/', 2)[0])
        .namespace(request.namespace).name(variables.references2[0].split('/', 2)[1]).check('get').allowed()
      messageExpression: "'Baton would use ' + variables.references2[0] + ' on your behalf: this change requires that you have permission to get it'"
      message: this change requires permission to get every object that it references
      reason: Forbidden
    - expression: >-
        size(variables.references3) == 0 || authorizer.group('').resource(variables.references3[0].split('/', 2)[0])
        .namespace(request.namespace).name(variables.references3[0].split('/', 2)[1]).check('get').allowed()
      messageExpression: "'Baton would use ' + variables.references3[0] + ' on your behalf: this change requires that you have permission to get it'"
      message: this change requires permission to get every object that it references
      reason: Forbidden
    - expression: >-
        size(variables.references4) == 0 || authorizer.group('').resource(variables.references4[0].split('/', 2)[0])
        .namespace(request.namespace).name(variables.references4[0].split('/', 2)[1]).check('get').allowed()
      messageExpression: "'Baton would use ' + variables.references4[0] + ' on your behalf: this change requires that you have permission to get it'"
      message: this change requires permission to get every object that it references
      reason: Forbidden
    - expression: >-
        size(variables.references5) == 0 || authorizer.group('').resource(variables.references5[0].split('/', 2)[0])
        .namespace(request.namespace).name(variables.references5[0].split('/', 2)[1]).check('get').allowed()
      messageExpression: "'Baton would use ' + variables.references5[0] + ' on your behalf: this change requires that you have permission to get it'"
      message: this change requires permission to get every object that it references
      reason: Forbidden
    - expression: >-
        size(variables.references6) == 0 || authorizer.group('').resource(variables.references6[0].split('/', 2)[0])
        .namespace(request.namespace).name(variables.references6[0].split('/', 2)[1]).check('get').allowed()
      messageExpression: "'Baton would use ' + variables.references6[0] + ' on your behalf: this change requires that you have permission to get it'"
      message: this change requires permission to get every object that it references
      reason: Forbidden
    - expression: >-
        size(variables.references7) == 0 || authorizer.group('').resource(variables.references7[0].split('/', 2)[0])
        .namespace(request.namespace).name(variables.references7[0].split('/', 2)[1]).check('get').allowed()
      messageExpression: "'Baton would use ' + variables.references7[0] + ' on your behalf: this change requires that you have permission to get it'"
      message: this change requires permission to get every object that it references
      reason: Forbidden
    - expression: >-
        size(variables.references8) == 0 || authorizer.group('').resource(variables.references8[0].split('/', 2)[0])
        .namespace(request.namespace).name(variables.references8[0].split('/', 2)[1]).check('get').allowed()
      messageExpression: "'Baton would use ' + variables.references8[0] + ' on your behalf: this change requires that you have permission to get it'"
      message: this change requires permission to get every object that it references
      reason: Forbidden
    - expression: >-
        size(variables.references9) == 0 || authorizer.group('').resource(variables.references9[0].split('/', 2)[0])
        .namespace(request.namespace).name(variables.references9[0].split('/', 2)[1]).check('get').allowed()
      messageExpression: "'Baton would use ' + variables.references9[0] + ' on your behalf: this change requires that you have permission to get it'"
      message: this change requires permission to get every object that it references
      reason: Forbidden
    - expression: >-
        size(variables.references10) == 0 || authorizer.group('').resource(variables.references10[0].split('/', 2)[0])
        .namespace(request.namespace).name(variables.references10[0].split('/', 2)[1]).check('get').allowed()
      messageExpression: "'Baton would use ' + variables.references10[0] + ' on your behalf: this change requires that you have permission to get it'"
      message: this change requires permission to get every object that it references
      reason: Forbidden
    - expression: >-
        size(variables.references11) == 0 || authorizer.group('').resource(variables.references11[0].split('/', 2)[0])
        .namespace(request.namespace).name(variables.references11[0].split('/', 2)[1]).check('get').allowed()
      messageExpression: "'Baton would use ' + variables.references11[0] + ' on your behalf: this change requires that you have permission to get it'"
      message: this change requires permission to get every object that it references
      reason: Forbidden
    - expression: >-
        !variables.references12.exists(r, r.startsWith('secrets/')) ||
        authorizer.group('').resource('secrets').namespace(request.namespace).check('get').allowed()
      message: "this change references more than 12 objects; make it in several steps, or obtain permission to get all secrets in the namespace"
      reason: Forbidden
    - expression: >-
        !variables.references12.exists(r, r.startsWith('configmaps/')) ||
        authorizer.group('').resource('configmaps').namespace(request.namespace).check('get').allowed()
      message: "this change references more than 12 objects; make it in several steps, or obtain permission to get all configmaps in the namespace"
      reason: Forbidden
    - expression: >-
        !variables.references12.exists(r, r.startsWith('serviceaccounts/')) ||
        authorizer.group('').resource('serviceaccounts').namespace(request.namespace).check('get').allowed()
      message: "this change references more than 12 objects; make it in several steps, or obtain permission to get all serviceaccounts in the namespace"
      reason: Forbidden
    - expression: >-
        !variables.references12.exists(r, r.startsWith('persistentvolumeclaims/')) ||
        authorizer.group('').resource('persistentvolumeclaims').namespace(request.namespace).check('get').allowed()
      message: "this change references more than 12 objects; make it in several steps, or obtain permission to get all persistentvolumeclaims in the namespace"
      reason: Forbidden
    - expression: >-
        !variables.references12.exists(r, r.startsWith('podtemplates/')) ||
        authorizer.group('').resource('podtemplates').namespace(request.namespace).check('get').allowed()
      message: "this change references more than 12 objects; make it in several steps, or obtain permission to get all podtemplates in the namespace"
      reason: Forbidden
    - expression: >-
        !variables.export.?volumeClaimName.hasValue() ||
        authorizer.group('batch').resource('jobs').namespace(request.namespace).check('create').allowed()
      message: "a Job mounts failover.export.volumeClaimName, so setting it requires permission to create Jobs in this namespace"
      reason: Forbidden
    - expression: >-
        ['primaryServiceOptions', 'replicaServiceOptions'].all(field, !variables.new.?routing[?field].hasValue() ||
        !variables.newSource && variables.new.?routing[?field] == variables.old.?routing[?field]) ||
        authorizer.group('').resource('services').namespace(request.namespace).check('create').allowed()
      message: "the options of a Service can expose it outside the cluster, so setting them requires permission to create Services in this namespace"
      reason: Forbidden
    - expression: >-
        !variables.fleet || oldObject != null ||
        authorizer.group('').resource('secrets').namespace(request.namespace).check('get').allowed()
      message: "a new fleet takes over the clusters of a deleted fleet with its name, so creating one requires permission to get all Secrets in this namespace"
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: baton-routes
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector: {}
    resourceRules:
      - apiGroups: [mysql.baton.dev]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [mysqlclusters, mysqlfleets]
  variables:
    # The routes of the new and of the old object, each as a list of the fields that select it.
    - name: routes
      expression: >-
        [dyn(object), dyn(oldObject)]
        .map(o, o == null ? dyn({}) : request.resource.resource == 'mysqlfleets' ? o.spec.template : o.spec)
        .map(spec,
          (spec.?routing.?proxies.orValue(null) == null ? [] : spec.?routing.?proxies.value()).map(p, p.?haproxy.orValue(null) != null,
            dyn([dyn('haproxy'), p.haproxy.?address.orValue(''), p.haproxy.?server.orValue('')])) +
          (spec.?routing.?proxies.orValue(null) == null ? [] : spec.?routing.?proxies.value()).map(p, p.?proxysql.?writerHostgroup.orValue(null) != null,
            dyn([dyn('proxysql'), p.proxysql.?address.orValue(''), p.proxysql.writerHostgroup])) +
          (spec.?routing.?proxies.orValue(null) == null ? [] : spec.?routing.?proxies.value()).map(p, p.?proxysql.?readerHostgroup.orValue(null) != null,
            dyn([dyn('proxysql'), p.proxysql.?address.orValue(''), p.proxysql.readerHostgroup])) +
          (spec.?routing.?dns.orValue(null) == null ? [] :
            ([spec.routing.dns.?name.orValue(spec.?domain.orValue(spec.?queries.?domain.orValue('')))] +
              (spec.?otherDomains.orValue(null) == null ? [] : spec.?otherDomains.value()))
            .map(name, dyn([dyn('dns'), spec.routing.dns.?server.orValue(''), spec.routing.dns.?zone.orValue(''), name]))) +
          (spec.?routing.?consul.orValue(null) == null ? [] :
            (size((spec.routing.consul.?datacenters.orValue(null) == null ? [] : spec.routing.consul.?datacenters.value())) == 0 ? dyn(['']) : spec.routing.consul.datacenters)
            .map(place, dyn([dyn('consul'), spec.routing.consul.?url.orValue(''), spec.routing.consul.?key.orValue(''), place]))))
  validations:
    - expression: variables.routes[0].all(route, route in variables.routes[1])
      message: >-
        a new or changed DNS name, proxy or Consul key in spec.routing needs the chart value allowedRoutes; ask the administrator
        of Baton to list it there with all routes that are already in use, or to allow any with allowedRoutes: {"*": ["*"]}
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: baton-users
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector: {}
    resourceRules:
      - apiGroups: [mysql.baton.dev]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [mysqlusers, mysqldatabases]
  matchConditions:
    - name: writes-spec
      expression: oldObject == null || object.spec != oldObject.spec
  variables:
    - name: secret
      expression: dyn(object.spec).?secretName.orValue(dyn(object.metadata).name)
  validations:
    - expression: >-
        request.resource.resource != 'mysqlusers' ||
        authorizer.group('').resource('secrets').namespace(request.namespace).name(variables.secret).check('get').allowed()
      messageExpression: "'Baton would use secrets/' + string(variables.secret) + ' on your behalf: this change requires that you have permission to get it'"
      message: this change requires permission to get the Secret of the MysqlUser
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: baton-backups
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
spec:
  policyName: baton-backups
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: baton-hooks
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
spec:
  policyName: baton-hooks
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: baton-instances
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
spec:
  policyName: baton-instances
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: baton-proxy
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
spec:
  policyName: baton-proxy
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: baton-references
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
spec:
  policyName: baton-references
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: baton-routes
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
spec:
  policyName: baton-routes
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: baton-users
  labels:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/managed-by: kubectl
spec:
  policyName: baton-users
  validationActions: [Deny]
