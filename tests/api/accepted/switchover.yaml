# A typical switchover, and one that sets every field.
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlSwitchover
metadata:
  name: shop-move
spec:
  clusterName: shop
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlSwitchover
metadata:
  name: shop-move
spec:
  clusterName: shop
  to: "[2001:db8::1]:3306"
  dryRun: true
  maxWriteBlock: 800ms
  notBefore: "2026-12-19T02:00:00Z"
  deadline: "2026-12-19T03:00:00Z"
  reason: replace the disk of db-1
  requestedBy: ada
  expected: { primary: "db-1:3306", epoch: 7 }
