apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: standby
spec:
  instances: {image: "mysql:8.4", storage: {size: 20Gi}}
  backup: {s3: {secretName: s3, bucket: backups, prefix: west}, unencrypted: true}
  standby:
    role: Primary
    acceptDataLoss: 3
    maxLag: 5m
    repository: {s3: {secretName: s3, bucket: backups, prefix: east}, history: shop-7f3c9a1e}
    server: {host: east.example, secretName: link, tlsName: shop.prod.svc}
