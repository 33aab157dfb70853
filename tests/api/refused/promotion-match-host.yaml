# Refused by: rule
# Message: match.host must be a host name or IP address with optional * and ? wildcards
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  servers:
  - host: db-1.example
  promotion: {rules: [{match: {host: "db[12]"}, rule: Must}]}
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
  promotion: {rules: [{match: {host: "db\n"}, rule: Must}]}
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
  promotion: {rules: [{match: {host: "$(x)"}, rule: Must}]}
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
  promotion: {rules: [{match: {host: "db-.*|x"}, rule: Must}]}
