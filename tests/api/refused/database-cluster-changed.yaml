# Refused by: update
# Message: clusterName is immutable; create a new MysqlDatabase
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
  clusterName: blog
