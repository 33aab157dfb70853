# Refused by: rule
# Message: failover.export must have exactly one of volumeClaimName and s3
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  servers:
  - host: db-1.example
  failover: {export: {}}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  servers:
  - host: db-1.example
  failover: {export: {volumeClaimName: shop-saved, s3: {bucket: saved, secretName: shop-s3}}}
