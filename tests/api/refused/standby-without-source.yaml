# Refused by: rule
# Message: set repository, server or both
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 20Gi}}
  standby: {role: Standby}
