# Refused by: rule
# Message: tls.caSecretName and tls.clientSecretName must not be set if tls.mode is Disabled
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  servers:
  - host: db-1.example
  tls: {mode: Disabled, caSecretName: ca}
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
  tls: {mode: Disabled, clientSecretName: client}
