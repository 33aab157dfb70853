# A database and an account for an application in the MysqlCluster shop. Needs the chart value users.enabled=true.
# Baton generates the Secret orders-db. See docs/users.md.
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlDatabase
metadata:
  name: orders
spec:
  clusterName: shop
  characterSet: utf8mb4
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlUser
metadata:
  name: orders
spec:
  clusterName: shop
  secretName: orders-db
  grants:
    - database: orders
      privileges: [SELECT, INSERT, UPDATE, DELETE]
  keepOldPassword: 1h
