# Refused by: update
# Message: spec is immutable; create a new MysqlSwitchover
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlSwitchover
metadata:
  name: shop-move
spec:
  clusterName: shop
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlSwitchover
metadata:
  name: shop-move
spec:
  clusterName: shop
  to: "db-2:3306"
