# Refused by: rule
# Message: match must set at least one of host, hostPattern, zone, region, labels and serverUuid
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  servers:
  - host: db-1.example
  promotion: {rules: [{match: {}, rule: Must}]}
