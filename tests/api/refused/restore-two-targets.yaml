# Refused by: rule
# Message: exactly one of time, beforeGtid and backup must be set
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
  restore: {volume: {claimName: backups}, to: {time: "2027-01-05T09:30:00Z", backup: nightly}}
