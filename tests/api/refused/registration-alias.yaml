# Refused by: rule
# Message: must not contain slashes or spaces
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlRegistration
metadata:
  name: shop
spec:
  alias: shop main
