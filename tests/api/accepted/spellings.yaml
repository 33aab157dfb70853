# Values as people type them.
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances:
    image: mysql:8.4
    storage: {size: 20000000000, growTo: "40e9"}
    resources: {requests: {cpu: 0.5, memory: 1.5Gi}, limits: {cpu: 2}}
    config: {skip-external-locking: null, max_binlog_cache_size: 18446744073709551615}
  backup:
    s3: {bucket: "s3://backups", prefix: shop/, endpoint: "https://minio:9000/", secretName: s3}
    encryption: {secretName: backup-key}
    resources: {limits: {cpu: 1.5}}
  restore:
    gcs: {bucket: "gs://backups/", prefix: /mysql/shop/, secretName: gcs}
  failover:
    export:
      s3: {bucket: "s3://saved", prefix: shop/, endpoint: "http://[2001:db8::1]:9000/", secretName: s3}
  routing:
    consul: {url: "http://consul:8500/", key: mysql/master/shop, datacenters: [east]}
    proxies: [{name: edge, haproxy: {address: "haproxy:9999", server: mysql/primary}}]
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlFleet
metadata:
  name: shop
spec:
  source: {http: {url: "http://cmdb", pointer: /data/servers}}
  template: {}
