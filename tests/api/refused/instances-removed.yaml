# Refused by: update
# Message: instances can be removed only after instances.stopped was set to true
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials: {secretName: shop-baton}
  servers: [{host: db-1.example}]
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials: {secretName: shop-baton}
  servers: [{host: db-1.example}]
