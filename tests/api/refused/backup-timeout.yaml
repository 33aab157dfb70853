# Refused by: rule
# Message: timeout must be at least 1m
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlBackup
metadata:
  name: shop
spec:
  clusterName: shop
  timeout: 5s
