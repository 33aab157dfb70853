apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances:
    image: mysql:8.4
    storage: {size: 1Gi}
    initSql:
    - {configMapName: schema, database: app}
    - {secretName: first-rows, key: rows.sql.gz}
    metrics: true
    keepBinaryLogs: 168h
  routing:
    primaryServiceOptions:
      type: LoadBalancer
      labels: {team: shop}
      annotations: {example.com/internal: "true"}
      loadBalancerSourceRanges: [192.0.2.0/24]
    replicaServiceOptions:
      labels: {team: shop}
