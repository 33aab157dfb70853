# A database that outlives its object, and one that is dropped with it.
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlDatabase
metadata:
  name: orders
spec:
  clusterName: shop
  characterSet: utf8mb4
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlDatabase
metadata:
  name: scratch
spec:
  clusterName: shop
  name: Scratch_1
  collation: utf8mb4_bin
  whenDeleted: Delete
