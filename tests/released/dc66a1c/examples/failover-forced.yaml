# A forced failover, as a user creates it.
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlFailover
metadata:
  name: shop-1
spec:
  clusterName: shop
  cause: {analysis: Forced, reason: the machine smells}
  candidate: "[2001:db8::1]:3306"
  skipHooks: true
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlFailover
metadata:
  name: shop-1
spec:
  clusterName: shop
  cause: {analysis: Forced, server: "db-1.example:3306", reason: drill}
  goneServers: ["db-1.example:3306", "[2001:db8::3]:3306"]
