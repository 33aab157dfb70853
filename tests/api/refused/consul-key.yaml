# Refused by: rule
# Message: with no slash at either end
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  servers:
  - host: db-1.example
  routing: {consul: {url: "http://10.0.0.9:8500", key: "mysql/master/shop?recurse"}}
