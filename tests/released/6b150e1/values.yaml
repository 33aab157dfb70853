# Settings of the chart. README.md explains them; values.schema.json refuses what is none.

# Two: one leads, the other watches along and takes over within the lease's duration.
replicaCount: 2

image:
  repository: localhost/baton
  # Empty: the chart's appVersion.
  tag: ""
  # For instance sha256:...; in place of the tag, so that nobody can change what runs.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

nameOverride: ""
fullnameOverride: ""

crds:
  # The custom resource definitions are installed and upgraded with the chart.
  install: true
  # They stay, with every MysqlCluster, when the chart is uninstalled.
  keep: true

# Namespaces whose clusters are served; empty: all. With a list the operator gets
# Roles in these namespaces and no right in any other.
namespaces: []

lease:
  # Empty: the release's full name.
  name: ""
  # Fast: 3 s lease, renewed every 0.4 s. Standard: 6 s. Relaxed: 15 s.
  tier: Fast

log:
  # error, warn, info, debug, trace, or directives such as info,baton::mysql=debug.
  level: info
  # json, text, or auto: text on a terminal.
  format: json

# Jobs complete failovers, and carry them out where a cluster says failover.executor Job. Hooks run as Jobs too.
jobs:
  # false: the operator does all of it by itself, and hooks cannot run.
  enabled: false
  # Namespaces in which the operator may create Jobs and their account is made, those of the clusters; empty: `namespaces`,
  # else the release's own.
  namespaces: []
  serviceAccount:
    create: true
    name: baton-job
  # Secrets that Jobs may read: those that clusters name. Empty: any, by name.
  secretNames: []
  resources:
    requests:
      cpu: 100m
      memory: 64Mi
    limits:
      memory: 256Mi

# MysqlFleet: the operator makes, and removes, a MysqlCluster for each cluster of an inventory.
fleets:
  # false: it may do neither.
  enabled: false

rbac:
  create: true
  # false: nothing outside of `namespaces` and the release's own is made, for who has rights in these alone. Who has more
  # installs the custom resource definitions (crds.install: false here), and jobs and fleets are not possible.
  clusterWide: true
  # Zone and region of servers that are pods come from their nodes.
  nodes: true
  # ClusterRoles for people, added to the built-in view and edit.
  aggregate: true

serviceAccount:
  create: true
  # Empty: the release's full name.
  name: ""
  annotations: {}

# Requests are what an operator of a hundred servers was seen to need, and room.
# No limit of CPU: a throttled operator notices a dead primary late.
resources:
  requests:
    cpu: 100m
    memory: 64Mi
  limits:
    memory: 256Mi

# For instance system-cluster-critical, where your cluster allows it: the operator is wanted when nodes are short.
priorityClassName: ""

podDisruptionBudget:
  enabled: true
  maxUnavailable: 1
  # One for the pods of each of these MySQL clusters, where their owner has none: a pod with two cannot be evicted.
  # - { name: shop-mysql, namespace: shop, matchLabels: { app: shop-mysql } }
  clusters: []

metrics:
  service:
    enabled: true
    port: 9090
    # The annotations that many Prometheus installations look for.
    annotated: true
  serviceMonitor:
    enabled: false
    interval: 15s
    labels: {}
  # The same without the Service; one of the two.
  podMonitor:
    enabled: false
    interval: 15s
    labels: {}
  # Alerts, for the Prometheus Operator: a PrometheusRule. Without it: files/alerts.yaml, or `baton alerts`.
  rules:
    enabled: false
    # By which your Prometheus chooses its rules.
    selectorLabels: {}
    # More labels of each alert.
    labels: {}
    # What the links to runbooks begin with: where you publish the folder docs/.
    runbooks: docs
    # Names of alerts that you do not want.
    disabled: []
  # Dashboards, for the sidecar of Grafana: a ConfigMap each.
  dashboards:
    enabled: false
    # Empty: the release's own.
    namespace: ""
    labels:
      grafana_dashboard: "1"
    # For instance the folder: grafana_folder: MySQL
    annotations: {}

# Each recovery that ended as a trace (docs/operations.md).
traces:
  # Who collects them by OTLP over HTTP, for instance http://collector.monitoring:4318. Empty: nobody.
  endpoint: ""
  # A Secret whose key `headers` has the headers that it wants: name=value, separated by commas.
  headersSecretName: ""

# orchestrator's API (docs/api-access.md).
api:
  # None: it asks nobody who they are, and is on the loopback address of each replica alone, for `kubectl port-forward`.
  # Basic, Proxy, Token or Certificate: how its users are known; a Service leads to it then.
  authentication: None
  # Basic: a Secret whose key `users` has names and passwords, as `htpasswd -B` writes them.
  usersSecretName: ""
  # Proxy: it tells the user.
  proxy:
    # Its addresses or networks, or the common name of its client certificate.
    from: []
    userHeader: X-Forwarded-User
    groupsHeader: X-Forwarded-Groups
  # Who may change something; everybody else reads. With Token, Kubernetes decides.
  powerUsers: []
  # With Proxy.
  powerGroups: []
  tls:
    # A Secret of the type kubernetes.io/tls. Empty: no TLS, for behind something that has it.
    secretName: ""
    # A Secret whose key `ca.crt` has the certificates of who issues those of clients; their common name is the user.
    clientCaSecretName: ""
  service:
    type: ClusterIP
    port: 3000
    annotations: {}
    # NodePort and LoadBalancer: Local keeps clients' addresses for the audit; only nodes with a pod of the operator answer then.
    # Empty: Cluster, as Kubernetes has it.
    externalTrafficPolicy: ""
  # For tests and migrations: a Secret whose keys are files with settings of orchestrator, which the call
  # reload-configuration?config=FILE gives to all clusters. Empty: no file is read.
  orchestratorSettingsSecretName: ""

# Nobody reaches more of the operator than its probes and checks (8080), its metrics (9090), and its API where that has a Service.
networkPolicy:
  enabled: true
  # Who may reach the API, as `from` of a NetworkPolicy has it; empty: everybody.
  apiFrom: []
  # Who may scrape the metrics, as `from` of a NetworkPolicy has it; empty: everybody.
  metricsFrom: []
  # What the operator may reach, as `egress` has it; empty: everything. It needs the API server, DNS, every MySQL server,
  # the name servers, proxies and inventories that clusters and fleets name, and who collects traces.
  egress: []
  # The same of the pods of hooks, which nobody reaches, with jobs.enabled. They need DNS, and whom they tell.
  hooksEgress: []

# Empty: replicas prefer different nodes, and different zones where there are some.
affinity: {}
# As a pod has them; without a labelSelector they are about the operator's replicas.
topologySpreadConstraints: []
nodeSelector: {}
tolerations: []
podAnnotations: {}
podLabels: {}
# More environment variables, as a container has them.
env: []

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  seccompProfile:
    type: RuntimeDefault

securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

# Longer than an orderly stop may take: 28 s with tier Relaxed while a failover ends, the 3 s before SIGTERM among them.
terminationGracePeriodSeconds: 40
