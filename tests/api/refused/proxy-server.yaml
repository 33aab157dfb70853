# Refused by: rule
# Message: must be BACKEND/SERVER
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  servers:
  - host: db-1.example
  routing: {proxies: [{name: edge, haproxy: {address: "10.0.0.9:9999", server: "shop/primary; disable"}}]}
