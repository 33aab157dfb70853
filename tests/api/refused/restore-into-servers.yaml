# Refused by: rule
# Message: restore requires instances
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  servers: [{host: db-1}]
  credentials: {secretName: shop}
  restore: {volume: {claimName: backups}}
