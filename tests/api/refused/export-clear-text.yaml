# Refused by: rule
# Message: add one line to spec.failover.export: `encryption: {secretName: NAME}` for an age key, or `unencrypted: true`
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
  failover: {export: {s3: {secretName: s3, bucket: backups}}}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
  backup: {s3: {secretName: s3, bucket: backups}, unencrypted: true}
  failover: {export: {s3: {secretName: s3, bucket: backups}, unencrypted: false}}
