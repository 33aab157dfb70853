# Refused by: rule
# Message: must be one GTID, not a range
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
  restore: {volume: {claimName: backups}, to: {beforeGtid: "3e11fa47-71ca-11e1-9e33-c80aa9429562:1-23"}}
