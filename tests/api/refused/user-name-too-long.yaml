# Refused by: rule
# Message: MySQL limits a user name to 32 characters
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlUser
metadata:
  name: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
spec:
  clusterName: shop
