# Refused by: rule
# Message: whenUnreachable applies only to http and sql hooks
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  servers: [{host: db-1}]
  credentials: {secretName: shop}
  hooks: [{events: [PostFailover], name: notify, whenUnreachable: Ignore, job: {image: localhost/tools}}]
