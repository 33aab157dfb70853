# Refused by: rule
# Message: must consist of lower-case letters, digits and dashes
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  servers: [{host: db-1}]
  credentials: {secretName: shop}
  hooks: [{events: [PostFailover], name: Notify, http: {url: "http://hook"}}]
