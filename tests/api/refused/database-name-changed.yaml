# Refused by: update
# Message: name is immutable; create a new MysqlDatabase
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlDatabase
metadata:
  name: orders
spec:
  clusterName: shop
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlDatabase
metadata:
  name: orders
spec:
  clusterName: shop
  name: sales
