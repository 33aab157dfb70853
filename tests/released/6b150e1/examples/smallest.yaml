# The least that can be said: everything else has a default.
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  servers:
  - host: db-1.example
