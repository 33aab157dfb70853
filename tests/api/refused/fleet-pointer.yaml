# Refused by: rule
# Message: must be a JSON pointer
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlFleet
metadata:
  name: shop
spec:
  source: {http: {url: "http://cmdb", pointer: data.servers}}
  template: {}
