# Refused by: rule
# Message: export.s3.prefix must be path segments of letters, digits and _ . = -, separated by /
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  servers:
  - host: db-1.example
  failover: {export: {s3: {bucket: saved, secretName: shop-s3, prefix: //mysql}}}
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
  failover: {export: {s3: {bucket: saved, secretName: shop-s3, prefix: /}}}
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
  failover: {export: {s3: {bucket: saved, secretName: shop-s3, prefix: mysql//shop}}}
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
  failover: {export: {s3: {bucket: saved, secretName: shop-s3, prefix: ../shop}}}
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
  failover: {export: {s3: {bucket: saved, secretName: shop-s3, prefix: "mysql?x=%2e"}}}
