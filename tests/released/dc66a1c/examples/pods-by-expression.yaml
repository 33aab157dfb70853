# A selector without matchLabels.
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  podSelector: {matchExpressions: [{key: app, operator: In, values: [shop]}]}
