# Refused by: rule
# Message: Baton sets the labels mysql.baton.dev/cluster
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  instances: {image: "mysql:8.4", storage: {size: 1Gi}}
  routing: {primaryServiceOptions: {labels: {mysql.baton.dev/role: primary}}}
