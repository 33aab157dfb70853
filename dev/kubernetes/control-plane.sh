#!/bin/bash
# Starts etcd, the API server and the controller manager of this checkout's cluster
# in the holder's namespaces and waits until a default service account exists: then
# everything a client may ask of a control plane works.
set -euo pipefail
# shellcheck source=dev/kubernetes/cluster.sh
. "$(dirname "$0")/cluster.sh"

etcd="$("$kube/build.sh" etcd)"
# The daemons inherit this priority. At the normal one, a few busy tests delay the API server by more than the operator's
# request timeouts, and the operator loses its Lease.
renice --priority -15 --pid $$ >/dev/null || say "- cannot raise the priority of the control plane"

# With workers, Kubernetes notices a dead node after 20 s and evicts its pods 10 s later, instead of after 50 s and 300 s.
tolerated=300 grace=50s
[ ! -e "$pids/with-workers" ] || tolerated=10 grace=20s

mkdir -p "$state/etcd"
# In memory: loading a large image keeps a small machine's disk busy, and the API must
# not have to wait for it. Like every mount of this cluster it ends with the holder.
alive etcd || inside findmnt -n "$state/etcd" >/dev/null ||
  inside mount -t tmpfs -o mode=700,size=1g etcd "$state/etcd"
if [ "$BATON_KUBERNETES" = source ]; then
  ensure etcd "$etcd/localkube" etcd "$state/etcd" http://127.0.0.1:2379 http://127.0.0.1:2380
else
  ensure etcd "$etcd/etcd" --data-dir="$state/etcd" --logger=zap --log-level=warn --snapshot-count=5000 \
    --listen-client-urls=http://127.0.0.1:2379 --advertise-client-urls=http://127.0.0.1:2379 \
    --listen-peer-urls=http://127.0.0.1:2380
fi
# The API server exits if etcd does not respond within 20 s.
wait_for etcd etcd http_ok http://127.0.0.1:2379/health
audit=()
[ -z "${BATON_AUDIT_LOG:-}" ] || audit=(--audit-policy-file="$kube/config/audit.yaml" --audit-log-path="$BATON_AUDIT_LOG")
ensure_component kube-apiserver "${audit[@]}" \
  --etcd-servers=http://127.0.0.1:2379 \
  --advertise-address="$node_ip" --bind-address=0.0.0.0 --secure-port=6443 \
  --tls-cert-file="$pki/server.crt" --tls-private-key-file="$pki/server.key" \
  --client-ca-file="$pki/ca.crt" --cert-dir="$pki" \
  --kubelet-certificate-authority="$pki/ca.crt" \
  --kubelet-client-certificate="$pki/kubelet-client.crt" --kubelet-client-key="$pki/kubelet-client.key" \
  --kubelet-preferred-address-types=InternalIP \
  --service-account-issuer=https://kubernetes.default.svc \
  --service-account-key-file="$pki/service-account.pub" \
  --service-account-signing-key-file="$pki/service-account.key" \
  --service-cluster-ip-range="$service_range" \
  --authorization-mode=Node,RBAC --enable-admission-plugins=NodeRestriction \
  --default-not-ready-toleration-seconds="$tolerated" --default-unreachable-toleration-seconds="$tolerated" \
  --allow-privileged --profiling=false
signal kube-apiserver CONT # in case apiserver.sh paused it
wait_for "the API server" kube-apiserver api_ready
# With its default limit of 20 requests a second it takes 5 s to create its accounts.
ensure_component kube-controller-manager \
  --kubeconfig="$pki/controller-manager.kubeconfig" \
  --tls-cert-file="$pki/server.crt" --tls-private-key-file="$pki/server.key" --bind-address=127.0.0.1 \
  --service-account-private-key-file="$pki/service-account.key" --root-ca-file="$pki/ca.crt" \
  --cluster-signing-cert-file="$pki/ca.crt" --cluster-signing-key-file="$pki/ca.key" \
  --use-service-account-credentials --leader-elect=false --profiling=false --node-monitor-grace-period="$grace" \
  --kube-api-qps=500 --kube-api-burst=1000 --flex-volume-plugin-dir="$state/volume-plugins"
wait_for "the controller manager" kube-controller-manager account_ready
