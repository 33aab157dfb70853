# Refused by: rule
# Message: servers and podSelector require credentials
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  servers:
  - host: db-1.example
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  podSelector: {matchLabels: {app: shop}}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  servers: [{host: db-1.example}]
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
