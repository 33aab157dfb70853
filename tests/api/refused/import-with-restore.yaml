# Refused by: rule
# Message: import cannot be combined with standby or restore
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 20Gi}}
  restore: {volume: {claimName: backups}}
  import: {host: rds.example, secretName: rds}
