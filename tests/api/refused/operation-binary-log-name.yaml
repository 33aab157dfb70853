# Refused by: rule
# Message: must be the name of a binary log without its directory
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlOperation
metadata:
  name: shop
spec:
  clusterName: shop
  action: PurgeBinaryLogs
  server: db-1:3306
  binaryLog: ./binlog.000042
