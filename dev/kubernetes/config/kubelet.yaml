# kubelet of the local node. cgroupRoot is this checkout's own: a kubelet ends pods
# that it does not know below its root.
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: "@NODE_IP@"
authentication:
  anonymous: {enabled: false}
  webhook: {enabled: true}
  x509: {clientCAFile: "@PKI@/ca.crt"}
authorization: {mode: Webhook}
tlsCertFile: "@PKI@/@NODE_NAME@-server.crt"
tlsPrivateKeyFile: "@PKI@/@NODE_NAME@-server.key"
cgroupRoot: "/@CGROUP@"
cgroupDriver: cgroupfs
failCgroupV1: false
failSwapOn: false
containerRuntimeEndpoint: "unix://@SOCKETS@/containerd.sock"
clusterDNS: ["@DNS_IP@"]
clusterDomain: cluster.local
resolvConf: ""
serializeImagePulls: false
# The disk belongs to the whole machine: how full it is says nothing about us.
imageGCHighThresholdPercent: 100
evictionHard:
  memory.available: "100Mi"
  nodefs.available: "1%"
  imagefs.available: "1%"
  nodefs.inodesFree: "1%"
podLogsDir: "@STATE@/pod-logs"
