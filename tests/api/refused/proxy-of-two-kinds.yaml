# Refused by: rule
# Message: a proxy must have exactly one of haproxy and proxysql
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  servers:
  - host: db-1.example
  routing: {proxies: [{name: edge, haproxy: {address: "10.0.0.9:9999"}, proxysql: {address: "10.0.0.9:6032", secretName: shop-proxysql, writerHostgroup: 10}}]}
