# Default values. README.md describes them, and values.schema.json rejects unknown or invalid ones.

# Turns on the features for one use, in addition to those that are enabled below.
# existing: jobs, with two waiting Jobs, and fleets. instances: instances, backups, proxy and users.
preset: ""

# Number of operator replicas. One is the leader; a standby takes over when the Lease expires.
replicaCount: 2

image:
  repository: localhost/baton
  # Image tag. Defaults to the chart's appVersion.
  tag: ""
  # Image digest (sha256:...). Overrides the tag and pins the exact image.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

nameOverride: ""
fullnameOverride: ""

crds:
  # Install and upgrade the CRDs with the chart.
  install: true
  # Keep the CRDs, and with them every MysqlCluster, when the chart is uninstalled.
  keep: true

# Namespaces whose MysqlClusters the operator manages. Empty means all.
# With a list, the operator gets a Role in each of them instead of a ClusterRole.
namespaces: []

# The proxies, DNS servers and Consul agents that each namespace may use in spec.routing, as HOST:PORT or
# HOST:PORT/TARGET (docs/security-controls.md), for example:
#   shop: ["10.0.0.9:9999/shop/*", "10.0.0.53:53/*.shop.example"]
# {"*": ["*"]} allows any. While this is empty, new or changed routes are refused, and existing ones keep working.
allowedRoutes: {}

lease:
  # Defaults to the release's full name.
  name: ""
  # Duration of the leader election Lease: Fast (3 s, renewed every 0.4 s), Standard (6 s) or Relaxed (15 s).
  # A longer Lease needs fewer writes, but a failed leader is replaced later. It grows while the API server is slow.
  tier: Fast

# Number of shards into which the clusters are divided, so that more replicas can monitor more servers. Use about four per
# replica. With 0, one replica leads all clusters.
shards: 0

log:
  # error, warn, info, debug, trace, or directives such as info,baton::mysql=debug.
  level: info
  # json, text, or auto for text on a terminal.
  format: json

# Jobs run hooks, complete failovers, and execute the whole failover of a cluster whose failover.executor is Job.
jobs:
  # If false, the operator executes failovers itself, and hooks cannot run.
  enabled: false
  # Cluster namespaces in which the operator may create Jobs, and the chart creates their ServiceAccount.
  # Defaults to `namespaces`, or to the release namespace if that is empty too. The preset `existing` then adds `default`.
  namespaces: []
  serviceAccount:
    create: true
    name: baton-job
  # Number of Jobs that wait for failovers in each namespace with clusters, and as many for hooks, so that no pod starts
  # during an outage. 2 survives the loss of a node. With 0, each Job starts when it is needed.
  # Defaults to 0, or to 2 with the preset `existing`.
  waiting: null
  # Placement of Job pods. Without tolerations of their own, they get the operator's.
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""
  # Secrets that Jobs may read. List those that your clusters reference. Empty allows `get` on any Secret.
  secretNames: []
  resources:
    requests:
      cpu: 100m
      memory: 64Mi
    limits:
      memory: 256Mi
  # Requests and limits of the containers of `job` hooks. `resources` applies to Jobs that run Baton's image.
  hookResources: {}
  # Labels and annotations of all Job pods, for example sidecar.istio.io/inject: "false".
  podLabels: {}
  podAnnotations: {}
  # If empty, Job pods run as user and group 65532, or with the assigned IDs on OpenShift. Otherwise only the IDs
  # given here are set: { runAsNonRoot: true } leaves them all to the platform or the image.
  podSecurityContext: {}

# A MysqlFleet maintains one MysqlCluster for each cluster in an external inventory (docs/fleet.md).
fleets:
  # Let the operator read MysqlFleets, and create and delete MysqlClusters.
  enabled: false

# MySQL servers that Baton creates and runs, for a MysqlCluster with spec.instances.
instances:
  # Let the operator create and delete pods and PersistentVolumeClaims, and write Secrets, in the namespaces that it
  # manages. A pod can run as any ServiceAccount of its namespace, so consider setting `namespaces` too.
  enabled: false

# Backups and the binary log archive, for a MysqlCluster with spec.backup. A restore needs instances.enabled instead.
backups:
  # Let the operator create Deployments, Jobs and Secrets in the namespaces that it manages. Their pods can run as any
  # ServiceAccount of their namespace, so consider setting `namespaces` too.
  enabled: false

# Baton's MySQL proxy, for a MysqlCluster with spec.routing.proxy.
proxy:
  # Let the operator create Deployments, PodDisruptionBudgets and Secrets in the namespaces that it manages. A pod can run as
  # any ServiceAccount of its namespace, so consider setting `namespaces` too.
  enabled: false

# MysqlUser and MysqlDatabase, for existing servers as well as for instances.
users:
  # Let the operator manage accounts and databases, and write the Secrets of the accounts.
  enabled: false

rbac:
  create: true
  # If false, the chart creates objects only in `namespaces` and the release namespace. A cluster administrator must then
  # install the CRDs (set crds.install to false). Jobs, fleets, instances, backups and Token authentication are
  # not available.
  clusterWide: true
  # Let the operator read nodes, to find the zone and region of MySQL pods.
  nodes: true
  # Add Baton's resources to the built-in roles view, edit and admin.
  aggregate: true

serviceAccount:
  create: true
  # Defaults to the release's full name.
  name: ""
  annotations: {}

# The requests are sized for about 100 MySQL servers (docs/sizing.md).
# There is no CPU limit, because throttling delays the detection of a dead primary.
resources:
  requests:
    cpu: 100m
    memory: 64Mi
  limits:
    memory: 256Mi

# For example system-cluster-critical, if your cluster allows it. This protects the operator from eviction when nodes
# fail, which is when failovers are needed.
priorityClassName: ""

podDisruptionBudget:
  enabled: true
  maxUnavailable: 1
  # MySQL clusters that get a PodDisruptionBudget, so that a drain evicts one server at a time.
  # List only clusters that have none: a pod with two budgets cannot be evicted. For example:
  # - { name: shop-mysql, namespace: shop, matchLabels: { app: shop-mysql } }
  clusters: []

metrics:
  service:
    enabled: true
    port: 9090
    # Add the prometheus.io scrape annotations to the Service.
    annotated: true
  serviceMonitor:
    enabled: false
    interval: 15s
    labels: {}
  # Alternative to serviceMonitor that needs no Service. Enable at most one of the two.
  podMonitor:
    enabled: false
    interval: 15s
    labels: {}
  # PodMonitor for MySQL's own metrics, from the clusters that set spec.instances.metrics.
  instancesMonitor:
    enabled: false
    interval: 15s
    labels: {}
  # PrometheusRule with the alerts. Without the Prometheus Operator, use files/alerts.yaml or `baton alerts`.
  rules:
    enabled: false
    # Install only the essential alerts, for the states in which writes stop or data is at risk.
    essential: false
    # Labels by which your Prometheus selects the PrometheusRule.
    selectorLabels: {}
    # Extra labels for each alert.
    labels: {}
    # Base URL of the runbook links: the location where you publish the docs/ directory.
    runbooks: docs
    # Names of alerts to omit.
    disabled: []
  # One ConfigMap per dashboard, for the Grafana sidecar.
  dashboards:
    enabled: false
    # Defaults to the release namespace.
    namespace: ""
    labels:
      grafana_dashboard: "1"
    # For example, grafana_folder: MySQL selects the Grafana folder.
    annotations: {}

# Export each finished recovery as an OpenTelemetry trace (docs/operations.md).
traces:
  # URL of an OTLP/HTTP collector, for example http://collector.monitoring:4318. Empty disables traces.
  endpoint: ""
  # Secret whose key `headers` holds request headers for the collector, as comma-separated name=value pairs.
  headersSecretName: ""

# The orchestrator-compatible API and the web UI (docs/api-access.md).
api:
  # None: no authentication. The API listens only on the loopback address of each pod, for `kubectl port-forward`.
  # Basic, Proxy, Token or Certificate: clients must authenticate, and the chart creates a Service.
  authentication: None
  # For Basic: Secret whose key `users` holds the output of `htpasswd -B`.
  usersSecretName: ""
  # For Proxy: an authenticating proxy passes the user and the groups in headers.
  proxy:
    # Trusted proxies: IP addresses, networks, or common names of client certificates.
    from: []
    userHeader: X-Forwarded-User
    groupsHeader: X-Forwarded-Groups
  # Users with write access; "*" means all. Other users can only read. With Token, Kubernetes RBAC decides instead.
  powerUsers: []
  # For Proxy: groups with write access.
  powerGroups: []
  tls:
    # Secret of type kubernetes.io/tls. Every authentication method but None needs this or terminatedElsewhere.
    secretName: ""
    # Serve plain HTTP if there is no secretName, because a proxy or a service mesh ends TLS.
    terminatedElsewhere: false
    # Secret whose key `ca.crt` holds the CA for client certificates. A certificate's common name is the user name.
    clientCaSecretName: ""
  service:
    type: ClusterIP
    port: 3000
    annotations: {}
    # For NodePort and LoadBalancer. Local preserves client addresses for the audit, but only nodes that run an
    # operator pod respond. Empty uses the Kubernetes default, Cluster.
    externalTrafficPolicy: ""
  # For tests and migrations: Secret whose keys are orchestrator configuration files. The API call
  # reload-configuration?config=FILE applies one of them to all clusters. If empty, the call reads no file.
  orchestratorSettingsSecretName: ""

# Allow ingress to the operator only on the health port (8080), the metrics port (9090) and, if it has a Service, the API.
networkPolicy:
  enabled: true
  # Peers that may reach the API, in the format of a NetworkPolicy `from`. Empty allows all.
  apiFrom: []
  # Peers that may scrape the metrics, in the same format. Empty allows the release namespace and the namespace
  # monitoring. [{namespaceSelector: {}}] allows all pods.
  metricsFrom: []
  # Egress rules for the operator. Empty allows all. The operator needs the API server, DNS, every MySQL server,
  # the trace collector, and the DNS servers, proxies and inventories that clusters and fleets reference.
  # With instances.enabled, the chart adds a rule for the instance managers (port 33070), but none for MySQL.
  egress: []
  # Egress rules for hook pods, with jobs.enabled. Empty allows all. Hooks need DNS and the systems that they call.
  # Ingress to hook pods is always denied.
  hooksEgress: []

# If empty, replicas prefer different nodes and zones.
affinity: {}
# A constraint without a labelSelector selects the operator's pods.
topologySpreadConstraints: []
nodeSelector: {}
# The pods leave a dead node after 10 s, unless a toleration here has the key of its taint, or no key.
tolerations: []
podAnnotations: {}
podLabels: {}
# Extra environment variables for the operator, in the format of a container's `env`.
env: []

# On OpenShift, which assigns the IDs, the chart omits those that are 65532.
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

# Must be at least 30. A graceful shutdown takes up to 28 s, with lease.tier Relaxed and a failover in progress.
# That includes the 3 s preStop delay.
terminationGracePeriodSeconds: 40
