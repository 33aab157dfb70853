# All that is off by default, but what files/ holds as it is: alerts and dashboards.
image:
  repository: registry.example.org/baton
  digest: sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
imagePullSecrets: [{ name: registry }]
jobs:
  enabled: true
  namespaces: [shop, billing]
  secretNames: [shop-mysql]
  resources: { limits: { cpu: 500m } }
  hookResources: { limits: { memory: 1Gi } }
  podLabels: { sidecar.istio.io/inject: "false" }
  podAnnotations: { linkerd.io/inject: disabled }
  podSecurityContext: { runAsUser: 1234567 }
fleets:
  enabled: true
api:
  authentication: Token
  tls: { secretName: baton-api-tls, clientCaSecretName: baton-api-clients }
  service: { type: LoadBalancer, port: 443, annotations: { example.org/internal: "true" }, externalTrafficPolicy: Local }
  orchestratorSettingsSecretName: orchestrator-settings
priorityClassName: system-cluster-critical
podDisruptionBudget:
  clusters: [{ name: shop-mysql, namespace: shop, matchLabels: { app: shop-mysql } }]
metrics:
  instancesMonitor:
    enabled: true
  podMonitor:
    enabled: true
    labels: { release: prometheus }
traces: { endpoint: "https://collector.example.org:4318", headersSecretName: collector }
networkPolicy:
  apiFrom:
    - ipBlock: { cidr: 10.0.0.0/8 }
  metricsFrom:
    - namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: monitoring } }
  egress:
    - ports: [{ port: 443 }, { port: 6443 }, { port: 4318 }, { port: 53, protocol: UDP }, { port: 3306 }]
  hooksEgress:
    - ports: [{ port: 443 }, { port: 53, protocol: UDP }]
topologySpreadConstraints:
  - { maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule }
tolerations: [{ key: node-role.kubernetes.io/control-plane, operator: Exists }]
podLabels: { team: databases }
podAnnotations: { example.org/note: text }
env: [{ name: RUST_BACKTRACE, value: "1" }]
instances: {enabled: true}
backups: {enabled: true}
users: {enabled: true}
proxy: {enabled: true}
shards: 8
