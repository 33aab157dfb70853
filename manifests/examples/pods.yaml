# A cluster whose servers are existing pods. Replace the labels with your own, in both objects.
# The PodDisruptionBudget makes a node drain evict one server at a time.
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  podSelector:
    matchLabels:
      app: shop-mysql
  credentials:
    secretName: shop-mysql
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shop-mysql
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: shop-mysql
