# Refused by: rule
# Message: prestart needs job.command or podTemplateName; http, sql and dns hooks use a waiting Job without it
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  servers: [{host: db-1}]
  credentials: {secretName: shop}
  hooks: [{events: [PostFailover], name: notify, prestart: true, job: {image: localhost/tools}}]
