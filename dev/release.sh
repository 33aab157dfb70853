#!/usr/bin/env bash
# Publishes the image and a chart pinned to that image in an OCI registry, and prints both references with their digests.
# Both are signed and have a provenance attestation; the image also has an SBOM. docs/security.md explains how to verify them.
# Log in first with `crane auth login` or `docker login`.
#
# usage: dev/release.sh REGISTRY/PATH [ARCHIVE...]   pushes REGISTRY/PATH/baton:VERSION and oci://REGISTRY/PATH/charts/baton:VERSION
#   ARCHIVE           an image from `docker save`, one for each architecture. Several become one multi-architecture image
#   BATON_BINARY      a program to package if there is no ARCHIVE. With neither, the script builds HEAD as a static program,
#                     and the tree must be clean. The script cannot check that an ARCHIVE or BATON_BINARY was built from HEAD
#   COSIGN_KEY        file or URI of the signing key; default: keyless signing with the identity from the CI system or a browser
#   COSIGN_PASSWORD   password of the key file; prompted for if unset
#   COSIGN_OPTIONS    more options for cosign. Signatures go to Sigstore's public log, with your e-mail address if keyless,
#                     unless --signing-config FILE names no log
#   SOURCE            URI of the repository; default: the remote origin
#   BUILDER           URI of the builder in the provenance; default: this script
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=dev/lib.sh
. dev/lib.sh
[ "$#" -ge 1 ] || die "usage: dev/release.sh REGISTRY/PATH [ARCHIVE...]"
target=${1%/}
archives=("${@:2}")
version="$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml | head -n 1)"
# Remove the user name and token from the URL.
source="${SOURCE:-$(git remote get-url origin 2>/dev/null | sed -e 's|//[^/@]*@|//|' -e 's|^[^/@]*@\([^/:]*\):|ssh://\1/|' || true)}"
[[ $source == *://* ]] || die "set SOURCE to the repository's URI: the provenance names it"
commit="$(git rev-parse HEAD)"
if [ -f "${COSIGN_KEY:-}" ] && [ -z "${COSIGN_PASSWORD+set}" ]; then
  read -rsp "Password of $COSIGN_KEY: " COSIGN_PASSWORD
  export COSIGN_PASSWORD
fi
log="$BATON_CACHE/logs/release"
# The provenance names HEAD, so the program must be built from exactly that commit.
if [ "${#archives[@]}" = 0 ] && [ -z "${BATON_BINARY:-}" ]; then
  changes="$(git status --porcelain --untracked-files=normal)"
  [ -z "$changes" ] || die "commit these changes first, or set BATON_BINARY:"$'\n'"$changes"
  BATON_BINARY="$(dev/build-static.sh --bin baton)/baton"
  export BATON_BINARY
  [ "$(git rev-parse HEAD)$(git status --porcelain)" = "$commit" ] || die "the tree has changed while it was built"
fi
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT

# tool NAME: prints the path of the program on PATH, or else of the conda-forge package.
tool() {
  local folder
  command -v "$1" && return
  folder="$(dev/conda/fetch.sh "$1")"
  printf '%s/%s\n' "$folder" "$1"
}
cosign="$(tool cosign)"
crane="$(tool crane)"
helm="$(command -v helm)" || helm="$(dev/kubernetes/build.sh helm)/helm"
read -ra options <<<"${COSIGN_OPTIONS:-}"
[ -z "${COSIGN_KEY:-}" ] || options+=(--key "$COSIGN_KEY")

# bom: writes the SBOM, with the dependencies for this machine's platform.
bom() {
  local cyclonedx name="baton-$$"
  cyclonedx="$(artifact cargo-cyclonedx 0.5.10 "building cargo-cyclonedx (first time about 2 min on 2 cores)" install_cyclonedx)"
  "$cyclonedx/bin/cargo-cyclonedx" cyclonedx --format json --spec-version 1.5 --override-filename "$name" --quiet
  mv "$name.json" "$work/bom.json"
  # cargo-cyclonedx also writes a file for every other package in the workspace.
  git ls-files '*/Cargo.toml' | while read -r manifest; do rm -f "${manifest%/*}/$name.json"; done
}
install_cyclonedx() {
  CARGO_PROFILE_DEV_DEBUG=0 cargo install --debug --locked --no-track --jobs "${BATON_JOBS:-$(nproc)}" --root "$1" cargo-cyclonedx@0.5.10
}

# provenance: writes the SLSA v1 provenance.
provenance() {
  jq -n --arg source "git+$source" --arg commit "$commit" --arg version "$version" \
    --arg revision "$(git describe --always --dirty --abbrev=40 --exclude '*')" \
    --arg builder "${BUILDER:-$source#dev/release.sh}" --arg now "$(date -u +%Y-%m-%dT%H:%M:%SZ)" '{
      buildDefinition: {
        buildType: ($source + "#dev/release.sh"),
        externalParameters: { version: $version, revision: $revision },
        resolvedDependencies: [{ uri: $source, digest: { gitCommit: $commit } }]
      },
      runDetails: { builder: { id: $builder }, metadata: { finishedOn: $now } }
    }' >"$work/provenance.json"
}

# chart IMAGE DIGEST: packages the chart, pinned to that image.
chart() {
  cp -r charts/baton "$work/baton"
  sed -i -e "0,/^  repository: .*/s||  repository: $1|" -e "0,/^  digest: .*/s||  digest: $2|" "$work/baton/values.yaml"
  "$helm" package "$work/baton" --destination "$work"
}

# sign REFERENCE: signs an image or chart and attests its provenance.
sign() {
  "$cosign" sign --yes --recursive "${options[@]}" "$1"
  "$cosign" attest --yes "${options[@]}" --type slsaprovenance1 --predicate "$work/provenance.json" "$1"
}

# architecture_of ARCHIVE: prints the architecture in the image's configuration.
architecture_of() {
  local config
  config="$(tar -xOf "$1" manifest.json | jq -er '.[0].Config')"
  tar -xOf "$1" "$config" | jq -er .architecture
}

# push_image REFERENCE: pushes a single archive as it is. Several are pushed as REFERENCE-ARCH and combined in an index.
push_image() {
  local archive architecture manifests=()
  local -A by_architecture=()
  if [ "${#archives[@]}" = 1 ]; then
    "$crane" push "${archives[0]}" "$1"
    return
  fi
  for archive in "${archives[@]}"; do
    architecture="$(architecture_of "$archive")"
    [ -z "${by_architecture[$architecture]:-}" ] || die "${by_architecture[$architecture]} and $archive are both for $architecture"
    by_architecture[$architecture]=$archive
  done
  for architecture in "${!by_architecture[@]}"; do
    manifests+=(--manifest "$("$crane" push "${by_architecture[$architecture]}" "$1-$architecture")")
  done
  "$crane" index append --docker-empty-base "${manifests[@]}" --tag "$1"
}

[ "${#archives[@]}" -gt 0 ] || archives=("$(dev/images/build.sh baton)")
step "writing the SBOM" "$log-bom.log" bom
provenance
image="$target/baton"
step "pushing $image:$version" "$log-image.log" push_image "$image:$version"
image_digest="$("$crane" digest "$image:$version")"
step "packing the chart" "$log-chart.log" chart "$image" "$image_digest"
plain=()
case $target in localhost:* | 127.*) plain=(--plain-http) ;; esac
step "pushing $target/charts/baton:$version" "$log-push.log" \
  "$helm" push "${plain[@]}" "$work/baton-$version.tgz" "oci://$target/charts"
chart_digest="$("$crane" digest "$target/charts/baton:$version")"

step "signing the image" "$log-sign.log" sign "$image@$image_digest"
step "attesting the SBOM" "$log-attest.log" \
  "$cosign" attest --yes "${options[@]}" --type cyclonedx --predicate "$work/bom.json" "$image@$image_digest"
step "signing the chart" "$log-sign-chart.log" sign "$target/charts/baton@$chart_digest"
printf '%s\n' "$image@$image_digest" "$target/charts/baton@$chart_digest"
