# Refused by: rule
# Message: backup.image is required without instances
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  servers: [{host: db-1}]
  credentials: {secretName: shop}
  backup: {volume: {claimName: backups}}
