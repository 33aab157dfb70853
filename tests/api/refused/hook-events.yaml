# Refused by: rule
# Message: a hook must have exactly one of events and on
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  servers:
  - host: db-1.example
  hooks:
  - name: notify
    http: {url: "https://example/"}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  servers:
  - host: db-1.example
  hooks:
  - name: notify
    events: [PostFailover]
    "on": [PostSwitchover]
    http: {url: "https://example/"}
