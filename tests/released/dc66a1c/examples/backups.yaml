apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
  backup:
    gcs: {bucket: backups, prefix: mysql/shop, endpoint: "https://storage.example.com"}
    proxyUrl: http://proxy:3128
    autoRestore: true
    restoreTimeLimit: 4h
    backUpNearLimit: true
    serviceAccountName: backups
    encryption: {secretName: backup-key}
    archive: {interval: 5s}
    retention: {window: 720h, minBackups: 3}
    scratch: {size: 100Gi, className: fast}
    maxRate: 50Mi
  restore:
    azure: {account: company, container: backups, secretName: azure, endpoint: "http://azurite:10000/company"}
    skipGtids: 3e11fa47-71ca-11e1-9e33-c80aa9429562:7
    history: shop-7f3c9a1e
    to: {beforeGtid: "3e11fa47-71ca-11e1-9e33-c80aa9429562:batch:48211"}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlBackup
metadata:
  name: shop
spec:
  clusterName: shop
  verify: Restore
  keep: true
  testOnly: {backup: nightly}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlBackupSchedule
metadata:
  name: shop
spec:
  clusterName: shop
  schedule: "@daily"
  timeZone: Europe/Berlin
