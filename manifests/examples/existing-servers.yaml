# An existing cluster, listed by server address. With DetectOnly, Baton monitors it and reports problems, but does not fail over.
# Without that line, Baton turns on lossless semi-sync and fails over automatically.
apiVersion: v1
kind: Secret
metadata:
  name: shop-mysql
stringData:
  username: baton
  password: change-me
  # The account that your replicas use for replication. Baton needs it to rejoin an old primary that has never been a replica.
  replication-username: replication
  replication-password: change-me
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  servers:
    - host: 192.0.2.11
    - host: 192.0.2.12
    - host: 192.0.2.13
  credentials:
    secretName: shop-mysql
  failover:
    mode: DetectOnly
  routing:
    primaryService: shop-primary
