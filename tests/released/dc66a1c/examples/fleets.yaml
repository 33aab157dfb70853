# An inventory of each kind.
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlFleet
metadata:
  name: by-query
spec:
  source: {sql: {secretName: inventory, query: SELECT name FROM clusters}}
  interval: 5m
  template: {credentials: {secretName: shop-baton}, failover: {mode: DetectOnly}}
  prune: {after: 24h, keepWhenDown: true, maxShare: 5}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlFleet
metadata:
  name: by-request
spec:
  source: {http: {url: "https://platform.example/api/mysql", pointer: /data/servers, secretName: platform}}
  template: {}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlFleet
metadata:
  name: by-hand
spec:
  source: {seeds: [{name: shop, host: 10.0.0.1, port: 3307, domain: shop.example}]}
  template: {}
