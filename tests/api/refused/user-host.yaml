# Refused by: rule
# Message: must be one host or pattern without quotes
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlUser
metadata:
  name: shop
spec:
  clusterName: shop
  host: "*"
