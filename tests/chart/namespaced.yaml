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
  policyTypes: [Ingress]
  ingress:
    # For kubelet probes, and for load balancers that check which server is the primary.
    - ports:
        - port: health
    - ports:
        - port: metrics
      from:
        # The metrics name the clusters and servers of all namespaces.
        - podSelector: {}
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
    - ports:
        - port: api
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
kind: Role
metadata:
  name: baton
  namespace: shop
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
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: baton
  namespace: billing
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
  name: baton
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
  name: baton
subjects:
  - kind: ServiceAccount
    name: baton
    namespace: baton
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: baton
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
  name: baton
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
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: baton
    app.kubernetes.io/instance: baton
  ports:
    - name: http
      port: 3000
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
      annotations:
        kubectl.kubernetes.io/default-container: baton
    spec:
      serviceAccountName: baton
      enableServiceLinks: false
      terminationGracePeriodSeconds: 40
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
      tolerations:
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
          image: "localhost/baton:0.2.0"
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
              value: "shop,billing"
            - name: BATON_NODES
              value: "false"
            - name: BATON_LEASE_NAME
              value: "baton"
            - name: BATON_LEASE_TIER
              value: "Fast"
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
              value: Basic
            - name: BATON_API_USERS
              value: /etc/baton/api-users/users
            - name: BATON_API_POWER_USERS
              value: "ann,ci"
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
            - name: api-users
              mountPath: /etc/baton/api-users
              readOnly: true
      volumes:
        - name: api-users
          secret:
            secretName: baton-users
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
kind: ServiceMonitor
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
  selector:
    matchLabels:
      app.kubernetes.io/name: baton
      app.kubernetes.io/instance: baton
  endpoints:
    - port: metrics
      interval: 15s
