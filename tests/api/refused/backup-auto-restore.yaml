# Refused by: rule
# Message: backup.autoRestore requires instances
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  servers: [{host: db-1}]
  credentials: {secretName: shop}
  backup: {s3: {secretName: s3, bucket: backups}, image: "mysql:8.4", autoRestore: true}
