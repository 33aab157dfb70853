# Refused by: rule
# Message: must not contain = or commas
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlRegistration
metadata:
  name: shop
spec:
  tags: [{server: "db-1:3306", name: role=backup, value: ""}]
