# Refused by: update
# Message: host is immutable; create a new MysqlUser
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlUser
metadata:
  name: orders
spec:
  clusterName: shop
  host: "%"
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlUser
metadata:
  name: orders
spec:
  clusterName: shop
  host: 10.0.%
