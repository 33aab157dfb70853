# Refused by: rule
# Message: starts with https:// or http:// and has no path
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
  backup: {s3: {secretName: s3, bucket: backups, endpoint: "minio:9000"}}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
  backup: {s3: {secretName: s3, bucket: backups, endpoint: "https://minio/backups"}}
