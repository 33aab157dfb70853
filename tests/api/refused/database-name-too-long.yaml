# Refused by: rule
# Message: MySQL limits a database name to 64 characters
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlDatabase
metadata:
  name: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
spec:
  clusterName: shop
