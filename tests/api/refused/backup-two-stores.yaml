# Refused by: rule
# Message: exactly one of s3, gcs, azure and volume must be set
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
  backup: {s3: {bucket: backups, secretName: s3}, volume: {claimName: backups}}
