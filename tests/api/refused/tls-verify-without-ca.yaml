# Refused by: rule
# Message: tls.mode VerifyCA and VerifyIdentity require tls.caSecretName
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  servers:
  - host: db-1.example
  tls: {mode: VerifyCA}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  servers:
  - host: db-1.example
  tls: {mode: VerifyIdentity, clientSecretName: shop-client}
