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
  - name: ask
    "on": [PreFailover, PreSwitchover]
    failurePolicy: Abort
    timeout: 5s
    http: {url: "https://calendar.example/frozen/$(BATON_CLUSTER)", method: GET}
  - name: job-row
    "on": [PostFailover, PostUnsuccessfulFailover]
    wait: false
    retries: 3
    sql: {secretName: platform, statement: "INSERT INTO jobs VALUES (?, ?)", params: [BATON_RECORD, BATON_PHASE]}
  - name: script
    "on": [PostPrimaryFailover]
    job: {image: "scripts:1", command: [/scripts/after-failover.sh], serviceAccountName: scripts}
  - name: heavy
    "on": [PostSwitchover]
    podTemplateName: after-switchover
  - name: name
    "on": [PostPrimaryFailover]
    dns: {rfc2136: {server: "ns.example:53", zone: db.example, name: shop.db.example, ttl: 5s, tsigSecretName: shop-dns}}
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
  detection: {writeCanary: Enabled}
  hooks:
  - name: name
    events: [PostPrimaryFailover, PostSwitchover]
    dns: {rfc2136: {server: "ns.example:53", zone: db.example, name: shop.db.example}}
