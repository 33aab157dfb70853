# Refused by: rule
# Message: discovery.addresses Resolve is not supported yet; list the servers by IP address
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  servers:
  - host: db-1.example
  discovery: {addresses: Resolve}
