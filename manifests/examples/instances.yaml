# Three MySQL servers that Baton creates, with lossless semi-sync, TLS, and the Services shop and shop-replicas.
# Needs the chart value instances.enabled=true and a default StorageClass. See docs/instances.md.
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances:
    count: 3
    # In production, pin a patch release or a digest.
    image: mysql:8.4.10
    storage:
      size: 20Gi
