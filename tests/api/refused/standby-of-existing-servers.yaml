# Refused by: rule
# Message: standby and import require instances
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  servers: [{host: db-1}]
  credentials: {secretName: shop}
  standby: {role: Standby, server: {host: east.example, secretName: link}}
