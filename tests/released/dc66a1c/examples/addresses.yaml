# Every form of address; two servers on one host differ by port.
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  clusterName: Shop_1.eu
  domain: shop-db.example.
  servers:
  - {host: 10.0.0.7}
  - {host: 10.0.0.7, port: 3307, zone: a, region: eu, labels: {rack: r1}, promotion: Prefer}
  - {host: "2001:db8::1"}
  - {host: "::1", promotion: MustNot}
  - {host: db_1.Example}
  - {host: "2001:DB8:0:0:0:0:0:2"}
  - {host: "64:ff9b::192.0.2.7"}
