# A cluster with encrypted backups in S3, and a nightly backup that is also a restore test. Needs the chart values
# instances.enabled=true and backups.enabled=true, and the two Secrets. See docs/backups.md.
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances:
    count: 3
    image: mysql:8.4.10
    storage: { size: 20Gi }
  backup:
    s3: { bucket: backups, prefix: shop, region: eu-central-1, secretName: shop-s3 }
    encryption: { secretName: shop-backup-key }
    retention: { window: 336h, minBackups: 2 }
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlBackupSchedule
metadata:
  name: shop-nightly
spec:
  clusterName: shop
  schedule: "0 2 * * *"
  timeZone: Europe/Berlin
  verify: Restore
