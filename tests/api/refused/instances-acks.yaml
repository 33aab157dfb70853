# Refused by: rule
# Message: with durability.mode SemiSync, instances.count must be greater than durability.acks
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}, count: 1}
  durability: {mode: SemiSync}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}, count: 3}
  durability: {acks: 3}
