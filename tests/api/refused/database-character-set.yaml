# Refused by: rule
# Message: must be MySQL's name alone
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlDatabase
metadata:
  name: shop
spec:
  clusterName: shop
  characterSet: utf-8
