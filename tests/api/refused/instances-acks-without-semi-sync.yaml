# Refused by: rule
# Message: durability.acks and durability.zones require durability.mode SemiSync
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}, count: 1}
  durability: {acks: 1}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
  durability: {mode: AsFound, zones: 2}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials: {secretName: shop-baton}
  servers: [{host: db-1.example}]
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
  durability: {acks: 1}
