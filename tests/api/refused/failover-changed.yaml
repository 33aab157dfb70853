# Refused by: update
# Message: spec is immutable; create a new MysqlFailover
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlFailover
metadata:
  name: shop-1
spec:
  clusterName: shop
  cause: {analysis: Forced, reason: r}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlFailover
metadata:
  name: shop-1
spec:
  clusterName: shop
  cause: {analysis: Forced, reason: other}
