# Refused by: rule
# Message: must be an address with a port
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlSwitchover
metadata:
  name: shop-move
spec:
  clusterName: shop
  to: db-2
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlSwitchover
metadata:
  name: shop-move
spec:
  clusterName: shop
  to: "db-2'; DROP:3306"
