apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlBackup
metadata:
  name: shop-before-migration
spec:
  clusterName: shop
