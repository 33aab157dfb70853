# Refused by: rule
# Message: delay is required for DelayReplication, and not allowed for other actions
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlOperation
metadata:
  name: delay
spec:
  clusterName: shop
  action: DelayReplication
  server: db-2:3306
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlOperation
metadata:
  name: delay
spec:
  clusterName: shop
  action: StopReplica
  server: db-2:3306
  delay: 1h
