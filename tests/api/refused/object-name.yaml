# Refused by: rule
# Message: must consist of lower-case letters, digits, dashes and dots
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlUser
metadata:
  name: shop
spec:
  clusterName: Shop
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
  backup: {s3: {secretName: s3, bucket: backups, region: EU_WEST}}
