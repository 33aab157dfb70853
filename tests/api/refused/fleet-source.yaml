# Refused by: rule
# Message: exactly one of sql, http and seeds must be set
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlFleet
metadata:
  name: nowhere
spec:
  source: {}
  template: {}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlFleet
metadata:
  name: everywhere
spec:
  source: {sql: {secretName: inventory, query: SELECT 1}, seeds: [{name: shop, host: 10.0.0.1}]}
  template: {}
