# Refused by: rule
# Message: must be Forced, or the code of an analysis
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlFailover
metadata:
  name: shop
spec:
  clusterName: shop
  cause: {analysis: forced, server: "db-1:3306"}
