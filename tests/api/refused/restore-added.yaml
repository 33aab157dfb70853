# Refused by: update
# Message: restore cannot be added to an existing cluster
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
  restore: {volume: {claimName: backups}}
