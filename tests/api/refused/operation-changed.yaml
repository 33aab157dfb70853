# Refused by: update
# Message: spec is immutable; create a new MysqlOperation
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlOperation
metadata:
  name: move
spec:
  clusterName: shop
  action: Relocate
  server: db-2:3306
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlOperation
metadata:
  name: move
spec:
  clusterName: shop
  action: Relocate
  server: db-3:3306
