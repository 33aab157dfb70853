# Refused by: rule
# Message: the repository needs credentials
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
  backup: {s3: {bucket: backups}}
