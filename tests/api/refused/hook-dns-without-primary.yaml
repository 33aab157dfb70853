# Refused by: rule
# Message: because other events have no new primary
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
  - name: tell
    "on": [PostFailover]
    http: {url: "https://example/"}
  - name: name
    "on": [PostPrimaryFailover, PreSwitchover]
    dns: {rfc2136: {server: "ns.example:53", zone: db.example}}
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
  - name: name
    events: [PreSwitchover]
    dns: {rfc2136: {server: "ns.example:53", zone: db.example, name: shop.db.example}}
