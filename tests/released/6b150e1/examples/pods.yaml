# Servers that are pods, whoever made them, with a Service for writing.
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  podSelector: {matchLabels: {app: shop}}
  port: 3307
  routing: {primaryService: shop-primary}
