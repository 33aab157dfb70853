# Refused by: rule
# Message: binaryLog is required for PurgeBinaryLogs
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlOperation
metadata:
  name: move
spec:
  clusterName: shop
  action: PurgeBinaryLogs
  server: db-2:3306
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlOperation
metadata:
  name: move
spec:
  clusterName: shop
  action: Detach
  server: db-2:3306
  binaryLog: binlog.000001
