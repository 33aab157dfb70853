# Refused by: rule
# Message: such as backups or s3://backups; put a path into prefix
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
  backup: {s3: {secretName: s3, bucket: "s3://backups/shop"}}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
  backup: {s3: {secretName: s3, bucket: "gs://backups"}}
