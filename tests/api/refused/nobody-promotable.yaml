# Refused by: rule
# Message: at least one server must have a promotion rule other than MustNot
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  servers:
  - {host: db-1.example, promotion: MustNot}
  - {host: db-2.example, promotion: MustNot}
