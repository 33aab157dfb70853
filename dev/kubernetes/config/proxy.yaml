# kube-proxy of the local node. It may not change the machine's connection table
# limits, hence conntrack 0.
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
clientConnection: {kubeconfig: "@PKI@/proxy.kubeconfig"}
mode: nftables
hostnameOverride: "@NODE_NAME@"
clusterCIDR: 198.18.0.0/16
conntrack: {maxPerCore: 0}
# Else a change of endpoints may wait for a second when another one, of any Service, came just before.
nftables: {minSyncPeriod: 100ms}
