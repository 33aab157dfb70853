# Baton's whole configuration: the pods, the account, the detection speed, and the Service for writes.
apiVersion: v1
kind: Secret
metadata: {name: shop-baton}
stringData:
  username: baton
  password: baton-password
  replication-username: replication
  replication-password: replication-password
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata: {name: shop}
spec:
  podSelector: {matchLabels: {app: shop}}
  credentials: {secretName: shop-baton}
  detection: {tier: Fast, replicationSettings: Enforce}
  routing: {primaryService: shop-primary}
