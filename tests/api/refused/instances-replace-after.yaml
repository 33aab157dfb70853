# Refused by: rule
# Message: replaceAfter must be at least 10s
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}, replaceAfter: 9s}
