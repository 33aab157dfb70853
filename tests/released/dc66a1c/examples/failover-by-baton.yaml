# An automatic failover, as Baton creates it.
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlFailover
metadata:
  name: shop-1
spec:
  clusterName: shop
  cause: {analysis: DeadPrimary, server: "db-1.example:3306"}
