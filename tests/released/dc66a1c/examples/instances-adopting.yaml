# Instances beside existing servers, and after those servers were removed.
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: beside-servers
spec:
  credentials: {secretName: shop-baton}
  servers: [{host: db-1.example}]
  instances: {image: "mysql:8.4", storage: {size: 1Gi}, count: 2}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: beside-pods
spec:
  credentials: {secretName: shop-baton}
  podSelector: {matchLabels: {app: shop}}
  instances: {image: "mysql:8.4", storage: {size: 1Gi}, count: 1}
  durability: {mode: SemiSync}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: adopted
spec:
  credentials: {secretName: shop-baton}
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
