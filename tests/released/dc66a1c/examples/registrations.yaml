# Runtime registrations of a cluster.
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlRegistration
metadata:
  name: shop
spec:
  alias: webshop
  downtimes:
    - server: db-2:3306
      since: "2026-01-01T00:00:00Z"
      until: "2026-01-01T02:00:00Z"
      owner: ada
      reason: new disk
  maintenance:
    - server: "[2001:db8::1]:3306"
      since: "2026-01-01T00:00:00Z"
      until: "2026-01-01T00:10:00Z"
      owner: ada
      reason: upgrade
  candidates:
    - { server: "db-3:3306", rule: Prefer, until: "2026-01-01T01:00:00Z" }
  tags:
    - { server: "db-3:3306", name: role, value: backup }
    - { server: "db-3:3306", name: old }
  pools:
    - { name: reports, servers: ["db-3:3306"], until: "2026-01-01T01:00:00Z" }
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlRegistration
metadata:
  name: garden
spec: {}
