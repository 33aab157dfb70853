# Refused by: rule
# Message: goneServers is allowed only if cause.analysis is Forced
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlFailover
metadata:
  name: shop-1
spec:
  clusterName: shop
  cause: {analysis: DeadPrimary, server: "db-1.example:3306"}
  goneServers: ["db-3.example:3306"]
