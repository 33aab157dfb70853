# Refused by: update
# Message: the spec is immutable; create a new MysqlBackup
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlBackup
metadata:
  name: before-migration
spec:
  clusterName: shop
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlBackup
metadata:
  name: before-migration
spec:
  clusterName: blog
