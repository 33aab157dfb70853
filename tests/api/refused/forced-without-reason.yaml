# Refused by: rule
# Message: cause.reason is required for a forced failover
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlFailover
metadata:
  name: shop-1
spec:
  clusterName: shop
  cause: {analysis: Forced}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlFailover
metadata:
  name: shop-1
spec:
  clusterName: shop
  cause: {analysis: Forced, reason: ""}
