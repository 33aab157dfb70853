# Refused by: rule
# Message: oncePerHost is not allowed with failurePolicy Abort or with dns, because each cluster needs such a hook
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  servers: [{host: db-1}]
  credentials: {secretName: shop}
  hooks: [{events: [PreFailover], name: ask, oncePerHost: true, failurePolicy: Abort, job: {image: localhost/tools}}]
