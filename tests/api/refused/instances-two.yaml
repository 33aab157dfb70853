# Refused by: rule
# Message: two instances require an explicit durability.mode
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}, count: 2}
