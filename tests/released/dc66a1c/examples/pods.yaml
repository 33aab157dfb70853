# Servers selected as pods, with a primary Service.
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
