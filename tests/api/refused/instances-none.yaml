# Refused by: rule
# Message: count must be at least 1; to stop all servers and keep their data, set instances.stopped to true
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}, count: 0}
