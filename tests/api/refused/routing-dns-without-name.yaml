# Refused by: rule
# Message: routing.dns requires routing.dns.name or spec.domain
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  servers:
  - host: db-1.example
  routing: {dns: {server: "10.0.0.53:53", zone: example}}
