# Refused by: rule
# Message: failover.rebuild Clone requires failover.oldPrimary Rejoin
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
  failover: {rebuild: Clone, oldPrimary: Fence}
