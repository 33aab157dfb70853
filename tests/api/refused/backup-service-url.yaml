# Refused by: rule
# Message: must be the URL of the service
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
  backup: {gcs: {secretName: gcs, bucket: backups, endpoint: "storage.example.com"}}
