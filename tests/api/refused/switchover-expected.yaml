# Refused by: rule
# Message: set primary or epoch, or omit expected
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlSwitchover
metadata:
  name: shop-move
spec:
  clusterName: shop
  expected: {}
