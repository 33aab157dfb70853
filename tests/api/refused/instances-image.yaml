# Refused by: rule
# Message: must be an image without spaces
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql: 8.4", storage: {size: 1Gi}}
