# For who has rights in two namespaces alone.
namespaces: [shop, billing]
crds: { install: false }
rbac: { clusterWide: false }
metrics:
  serviceMonitor: { enabled: true }
api:
  authentication: Basic
  usersSecretName: baton-users
  tls: { terminatedElsewhere: true }
  powerUsers: [ann, ci]
