apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlBackupSchedule
metadata:
  name: shop-nightly
spec:
  clusterName: shop
  schedule: "0 2 * * *"
