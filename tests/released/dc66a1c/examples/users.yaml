# Accounts for an application and for a monitoring agent.
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlUser
metadata:
  name: orders
spec:
  clusterName: shop
  secretName: orders-db
  grants: [{database: orders, privileges: [SELECT, INSERT, UPDATE, DELETE]}]
  keepOldPassword: 1h
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlUser
metadata:
  name: metrics-exporter-of-the-shop-cluster
spec:
  clusterName: shop
  name: mysqld_exporter
  host: 10.0.%
  maxConnections: 3
  requireTls: true
  adopt: true
  whenDeleted: Retain
  grants:
    - {database: "*", privileges: [process, replication client]}
    - {database: performance_schema, table: threads, privileges: [select]}
