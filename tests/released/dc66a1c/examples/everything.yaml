# Every supported field, with non-default values.
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlCluster
metadata:
  name: shop
spec:
  credentials:
    secretName: shop-baton
  servers:
  - host: db-1.example
  clusterName: shop
  domain: shop-db.example
  discovery: {follow: true, from: ReplicaHosts, ignore: ["^10[.]9[.]", ":3399$"]}
  tls: {mode: VerifyIdentity, caSecretName: shop-ca, clientSecretName: shop-client}
  promotion:
    rules:
    - {match: {host: "db-9*"}, rule: MustNot}
    - {match: {zone: a, region: eu}, rule: Prefer}
    - {match: {labels: {rack: r1}}, rule: PreferNot}
    - {match: {serverUuid: "3e11fa47-71ca-11e1-9e33-c80aa9429562"}, rule: Must}
    within: Region
    maxLag: 5s
    lagQuery: SELECT TIMESTAMPDIFF(SECOND, ts, NOW()) FROM meta.heartbeat
    relayLog: Refuse
  queries:
    clusterName: SELECT cluster_name FROM meta.cluster
    domain: SELECT cluster_domain FROM meta.cluster
    promotionRule: SELECT rule FROM meta.promotion
    zone: SELECT zone FROM meta.place
    region: SELECT region FROM meta.place
    environment: SELECT environment FROM meta.place
    serverAlias: SELECT alias FROM meta.place
    semiSyncPriority: SELECT priority FROM meta.semi_sync
  durability: {mode: SemiSync, acks: 2, zones: 3}
  detection: {tier: Fast, heartbeatInterval: 0.2s, replicationSettings: Enforce, stallAfter: 8s, writeCanary: "On"}
  failover: {mode: DetectOnly, intermediate: DetectOnly, executor: Operator, dataLoss: Refuse, blockPeriod: 1h30m, priority: 100, detachLost: true, oldPrimary: Fence, export: {volumeClaimName: shop-saved}, keepRecords: 5}
  routing:
    primaryService: shop-primary
    replicaService: shop-replicas
    maxReplicaLag: 10s
    minReadable: 2
    dns: {server: "10.0.0.53:53", zone: example, name: db.example, ttl: 2s, tsigSecretName: shop-dns}
    proxies:
    - {name: edge, haproxy: {address: "10.0.0.9:9999", server: shop/primary}}
    - {name: inner, proxysql: {address: "10.0.0.9:6032", secretName: shop-proxysql, writerHostgroup: 10, readerHostgroup: 20}}
    consul: {url: "https://10.0.0.9:8501", key: mysql/master/shop, datacenters: [east, west], secretName: shop-consul}
  paused: true
  maintenance:
  - {servers: ["db-2.example", "10.0.0.8:3307", "[2001:db8::1]:3306", "2001:db8::2"], until: "2030-01-01T00:00:00Z", reason: new disks, owner: ada}
  repair: {replicas: Repair}
