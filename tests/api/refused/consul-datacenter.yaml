# Refused by: rule
# Message: must be the name of one datacenter
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  servers: [{host: db-1}]
  credentials: {secretName: shop}
  routing: {consul: {url: "http://consul", datacenters: ["east,west"]}}
