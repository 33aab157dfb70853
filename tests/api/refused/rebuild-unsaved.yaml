# Refused by: rule
# Message: failover.rebuild Clone requires failover.oldPrimary Rejoin and failover.export, which exports errant transactions before the clone overwrites them
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  servers:
  - host: db-1.example
  failover: {rebuild: Clone}
