# Refused by: rule
# Message: cause.server is required unless the failover is forced
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlFailover
metadata:
  name: shop-1
spec:
  clusterName: shop
  cause: {analysis: DeadPrimary}
