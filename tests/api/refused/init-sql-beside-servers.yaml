# Refused by: rule
# Message: instances.initSql cannot be combined with servers or podSelector
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  servers: [{host: db-1.example}]
  credentials: {secretName: shop}
  instances: {image: "mysql:8.4", storage: {size: 1Gi}, initSql: [{configMapName: schema}]}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  podSelector: {matchLabels: {app: mysql}}
  credentials: {secretName: shop}
  instances: {image: "mysql:8.4", storage: {size: 1Gi}, initSql: [{configMapName: schema}]}
