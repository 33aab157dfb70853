# Refused by: rule
# Message: must be the name of a Service: lower-case
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  servers:
  - host: db-1.example
  routing: {primaryService: "Shop"}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  servers:
  - host: db-1.example
  routing: {primaryService: "1shop"}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  servers:
  - host: db-1.example
  routing: {primaryService: "shop.x"}
