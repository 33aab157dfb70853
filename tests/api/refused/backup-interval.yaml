# Refused by: rule
# Message: archive.interval must be between 1s and 10m
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
  backup: {volume: {claimName: backups}, archive: {interval: 10ms}}
