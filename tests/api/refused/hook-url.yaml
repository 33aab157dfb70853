# Refused by: rule
# Message: must be a URL that starts with https:// or http://
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  servers: [{host: db-1}]
  credentials: {secretName: shop}
  hooks: [{events: [PostFailover], name: notify, http: {url: hook.example/failover}}]
