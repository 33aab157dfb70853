# Refused by: rule
# Message: such as backups or gs://backups; put a path into prefix
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
  backup: {gcs: {secretName: gcs, bucket: "gs://backups/shop"}}
