# Refused by: rule
# Message: encryption and unencrypted: true contradict each other
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
  backup: {s3: {secretName: s3, bucket: backups}, encryption: {secretName: key}, unencrypted: true}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
  failover: {export: {s3: {secretName: s3, bucket: backups}, encryption: {secretName: key}, unencrypted: true}}
