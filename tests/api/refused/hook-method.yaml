# Refused by: rule
# Message: must be GET, POST, PUT, PATCH or DELETE
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  servers: [{host: db-1}]
  credentials: {secretName: shop}
  hooks: [{events: [PostFailover], name: notify, http: {url: "http://hook", method: post}}]
