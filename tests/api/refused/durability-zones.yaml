# Refused by: rule
# Message: durability.zones must be at most durability.acks + 1
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  servers:
  - host: db-1.example
  durability: {mode: SemiSync, acks: 2, zones: 4}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  servers:
  - host: db-1.example
  durability: {mode: SemiSync, zones: 3}
