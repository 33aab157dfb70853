# Refused by: rule
# Message: loadBalancerClass and loadBalancerSourceRanges require type LoadBalancer
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
  routing: {primaryServiceOptions: {loadBalancerClass: example.com/internal}}
---
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
  routing: {replicaServiceOptions: {type: NodePort, loadBalancerSourceRanges: [192.0.2.0/24]}}
