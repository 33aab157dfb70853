# The requests of Baton and its Jobs, for BATON_AUDIT_LOG.
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
  - { level: None, userGroups: ["system:serviceaccounts:kube-system"] }
  - { level: Metadata, userGroups: ["system:serviceaccounts"] }
