# Refused by: rule
# Message: must be a user name without quotes
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlUser
metadata:
  name: shop
spec:
  clusterName: shop
  name: "'app'"
