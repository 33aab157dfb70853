# Sample credentials for evaluation. Replace them with your own.
apiVersion: v1
kind: Secret
metadata: { name: baton }             # Baton's MySQL account for all clusters; see docs/mysql.md
stringData: { username: baton, password: change-me, replication-username: repl, replication-password: change-me-too }
---
apiVersion: v1
kind: Secret
metadata: { name: platform }          # Connection to the platform's database
stringData: { host: platform-mysql.default, port: "3306", database: platform, username: platform, password: change-me-as-well }
---
apiVersion: v1
kind: Secret
metadata: { name: platform-dns }      # TSIG key; must match knot.conf
stringData: { name: baton, algorithm: hmac-sha256, secret: YmF0b24ga2VlcHMgbXlzcWwgYXZhaWxhYmxlLCBhbHdheXM= }
