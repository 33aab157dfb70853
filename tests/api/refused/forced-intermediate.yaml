# Refused by: rule
# Message: role must be Primary for a forced failover
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlFailover
metadata:
  name: shop-1
spec:
  clusterName: shop
  role: IntermediatePrimary
  cause: {analysis: Forced, reason: a drill}
