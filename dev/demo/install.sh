#!/bin/bash
# Installs or upgrades Baton with its Helm chart and waits until all its replicas are ready.
set -euo pipefail
# shellcheck source=dev/demo/lib.sh
. "$(dirname "$0")/lib.sh"

# The image keeps its name when its content changes; this annotation forces new pods.
content="$(sha256sum <"${BATON_BINARY:-$results/bin/baton}" | cut -c1-16)"

# owner: which release the custom resource definitions belong to, if any.
owner() {
  kubectl get crd mysqlclusters.mysql.baton.dev --ignore-not-found --output json |
    jq -r '.metadata.annotations["meta.helm.sh/release-name"] // "not managed by Helm"'
}

install() {
  local options=()
  case "$(owner)" in
    '' | "$release") ;;
    *) options+=(--set crds.install=false) ;;
  esac
  helm upgrade --install "$release" "$BATON_ROOT/charts/baton" --namespace "$demo" --create-namespace \
    --set "namespaces={$demo}" --set image.repository="${IMAGES:-localhost}/baton" --set image.tag=dev \
    --set preset=instances --set jobs.enabled=true --set jobs.waiting=1 \
    --set-string "podAnnotations.mysql\\.baton\\.dev/image=$content" \
    "${options[@]}"
}

step "installing Baton with Helm" "$results/install.log" install
topic="^$release-" await "the operator's pods" "dev/kubectl -n $demo describe pods" rolled_out deployment "$release"
kube get deployment "$release" >&2
