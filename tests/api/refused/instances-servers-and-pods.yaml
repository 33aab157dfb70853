# Refused by: rule
# Message: exactly one of servers and podSelector must be set
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials: {secretName: shop-baton}
  servers: [{host: db-1.example}]
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
  podSelector: {matchLabels: {app: shop}}
