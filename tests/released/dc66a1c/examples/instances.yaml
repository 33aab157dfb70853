# Instances alone: the short manifest, the longest name, small clusters, and every field.
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: single
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}, count: 1}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: pair
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}, count: 2}
  durability: {mode: SemiSync}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: asynchronous-pair
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}, count: 2}
  durability: {mode: AsFound}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: all-fields
spec:
  instances:
    count: 5
    image: mysql:8.4.10
    storage: {size: 20Gi, className: fast, growTo: 50Gi, whenDeleted: Delete}
    resources: {requests: {cpu: 2}, limits: {memory: 8Gi}}
    config: {max_connections: 500, slow_query_log: true, sort_buffer_size: 1M}
    podTemplateName: shop-pods
    certificateSecretName: shop-tls
    update: {primary: Manual, surge: true}
    replaceAfter: 10s
    stopped: true
  durability: {acks: 2, zones: 2}
  failover: {rebuild: Clone}
