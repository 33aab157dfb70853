# Refused by: rule
# Message: with spec.instances, metadata.name must start with a letter, contain no dots and have at most 48 characters
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: 1shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop.eu
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
