# Refused by: update
# Message: clusterName is immutable; create a new MysqlUser
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlUser
metadata:
  name: orders
spec:
  clusterName: shop
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlUser
metadata:
  name: orders
spec:
  clusterName: blog
