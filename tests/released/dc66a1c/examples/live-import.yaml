apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: live-import
spec:
  instances: {image: "mysql:8.4", storage: {size: 20Gi}}
  import: {host: rds.example, secretName: rds, skipDatabases: [logs], workers: 8, promote: true}
