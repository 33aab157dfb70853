# Refused by: rule
# Message: at most one of time, beforeGtid and backup
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlBackup
metadata:
  name: shop
spec:
  clusterName: shop
  testOnly: {time: "2027-01-05T09:30:00Z", backup: nightly}
