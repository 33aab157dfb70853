# Refused by: rule
# Message: schedule must have five fields
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlBackupSchedule
metadata:
  name: shop
spec:
  clusterName: shop
  schedule: "0 0 2 * * *"
