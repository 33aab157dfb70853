apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  servers:
  - host: db-1.example
  failover: {export: {s3: {bucket: shop-saved, secretName: shop-s3}, unencrypted: true}, rebuild: Clone}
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
  failover:
    export:
      s3:
        bucket: shop.saved-2
        endpoint: https://minio.storage.svc:9000
        region: eu-central-1
        prefix: env=prod/mysql/shop_1.a
        secretName: shop-s3
      encryption: {secretName: shop-key}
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
  failover: {export: {s3: {bucket: shop-saved, endpoint: "http://[fd00::1]:9000", secretName: shop-s3}, unencrypted: true}}
