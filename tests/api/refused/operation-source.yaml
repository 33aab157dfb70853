# Refused by: rule
# Message: source is allowed only for Relocate and RelocateReplicas
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlOperation
metadata:
  name: move
spec:
  clusterName: shop
  action: Detach
  server: db-2:3306
  source: db-1:3306
