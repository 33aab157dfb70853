# Relocates one replica and several replicas, purges and flushes binary logs, and delays a replica.
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlOperation
metadata:
  name: move
spec:
  clusterName: shop
  action: Relocate
  server: db-3:3306
  source: "[2001:db8::1]:3306"
  reason: db-1 has too many replicas
  requestedBy: ada
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlOperation
metadata:
  name: gather
spec:
  clusterName: shop
  action: RelocateReplicas
  server: db-2:3306
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlOperation
metadata:
  name: purge
spec:
  clusterName: shop
  action: PurgeBinaryLogs
  server: db-2:3306
  binaryLog: binlog.000042
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlOperation
metadata:
  name: flush
spec:
  clusterName: shop
  action: FlushBinaryLogs
  server: db-2:3306
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlOperation
metadata:
  name: delay
spec:
  clusterName: shop
  action: DelayReplication
  server: db-2:3306
  delay: 1h
