#!/usr/bin/env bash
# Publishes a release in an OCI registry: the image, the chart that runs exactly this image, and for both a signature and
# the provenance; for the image also what it is made of (SBOM). Prints both by digest. What users do with them:
# docs/security.md. Log in beforehand with `crane auth login`.
#
# usage: dev/release.sh REGISTRY/PATH   makes REGISTRY/PATH/baton:VERSION and oci://REGISTRY/PATH/charts/baton:VERSION
#   BATON_BINARY      a program to put in: you vouch for it. Without, HEAD is built, and the tree must have no changes
#   COSIGN_KEY        file or address of the key to sign with; without: as whom the CI system, or a browser, says you are
#   COSIGN_PASSWORD   that of the key's file; asked for where it is not set
#   COSIGN_OPTIONS    more options for signing. Signatures are written to Sigstore's public log, with your address where there is
#                     no key, unless --signing-config FILE names none
#   SOURCE            URI of the repository, default: that of the remote origin
#   BUILDER           what the provenance names as the builder: a URI, default: that of this script
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=dev/lib.sh
. dev/lib.sh
[ "$#" = 1 ] || die "usage: dev/release.sh REGISTRY/PATH"
target=${1%/}
version="$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml | head -n 1)"
# Without the name and the token of whoever cloned it.
source="${SOURCE:-$(git remote get-url origin 2>/dev/null | sed -e 's|//[^/@]*@|//|' -e 's|^[^/@]*@\([^/:]*\):|ssh://\1/|' || true)}"
[[ $source == *://* ]] || die "set SOURCE to the repository's URI: the provenance names it"
commit="$(git rev-parse HEAD)"
if [ -f "${COSIGN_KEY:-}" ] && [ -z "${COSIGN_PASSWORD+set}" ]; then
  read -rsp "Password of $COSIGN_KEY: " COSIGN_PASSWORD
  export COSIGN_PASSWORD
fi
log="$BATON_CACHE/logs/release"
# The provenance names HEAD: an older build is something else, and so are changes in no commit.
if [ -z "${BATON_BINARY:-}" ]; then
  changes="$(git status --porcelain --untracked-files=normal)"
  [ -z "$changes" ] || die "commit these changes first, or set BATON_BINARY:"$'\n'"$changes"
  rm -f target/release/baton
  step "building Baton (first time about 8 min on 2 cores)" "$log-build.log" \
    cargo build --release --locked --bin baton --target-dir target
  [ "$(git rev-parse HEAD)$(git status --porcelain)" = "$commit" ] || die "the tree has changed while it was built"
fi
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT

# tool NAME: that on PATH, else one from conda-forge.
tool() {
  local folder
  command -v "$1" && return
  folder="$(dev/conda/fetch.sh "$1")"
  printf '%s/%s\n' "$folder" "$1"
}
cosign="$(tool cosign)"
crane="$(tool crane)"
helm="$(dev/kubernetes/build.sh helm)/helm"
read -ra options <<<"${COSIGN_OPTIONS:-}"
[ -z "${COSIGN_KEY:-}" ] || options+=(--key "$COSIGN_KEY")

# bom: what the program is made of, for the platform of this machine.
bom() {
  local cyclonedx name="baton-$$"
  cyclonedx="$(artifact cargo-cyclonedx 0.5.10 "building cargo-cyclonedx (first time about 2 min on 2 cores)" install_cyclonedx)"
  "$cyclonedx/bin/cargo-cyclonedx" cyclonedx --format json --spec-version 1.5 --override-filename "$name" --quiet
  mv "$name.json" "$work/bom.json"
  # It makes one for each package of the workspace.
  rm -f "dev/simulation/$name.json"
}
install_cyclonedx() {
  CARGO_PROFILE_DEV_DEBUG=0 cargo install --debug --locked --no-track --jobs "${BATON_JOBS:-$(nproc)}" --root "$1" cargo-cyclonedx@0.5.10
}

# provenance: who built it from what, as SLSA v1 has it.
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

# chart IMAGE DIGEST: packs the chart with that image.
chart() {
  cp -r charts/baton "$work/baton"
  sed -i -e "0,/^  repository: .*/s||  repository: $1|" -e "0,/^  digest: .*/s||  digest: $2|" "$work/baton/values.yaml"
  "$helm" package "$work/baton" --destination "$work"
}

# vouch REFERENCE: signs it and says where it comes from.
vouch() {
  "$cosign" sign --yes "${options[@]}" "$1"
  "$cosign" attest --yes "${options[@]}" --type slsaprovenance1 --predicate "$work/provenance.json" "$1"
}

archive="$(dev/images/build.sh baton)"
step "listing what the program is made of" "$log-bom.log" bom
provenance
image="$target/baton"
step "pushing $image:$version" "$log-image.log" "$crane" push "$archive" "$image:$version"
image_digest="$("$crane" digest "$image:$version")"
step "packing the chart" "$log-chart.log" chart "$image" "$image_digest"
plain=()
case $target in localhost:* | 127.*) plain=(--plain-http) ;; esac
step "pushing $target/charts/baton:$version" "$log-push.log" \
  "$helm" push "${plain[@]}" "$work/baton-$version.tgz" "oci://$target/charts"
chart_digest="$("$crane" digest "$target/charts/baton:$version")"

step "signing the image" "$log-sign.log" vouch "$image@$image_digest"
step "saying what it is made of" "$log-attest.log" \
  "$cosign" attest --yes "${options[@]}" --type cyclonedx --predicate "$work/bom.json" "$image@$image_digest"
step "signing the chart" "$log-sign-chart.log" vouch "$target/charts/baton@$chart_digest"
printf '%s\n' "$image@$image_digest" "$target/charts/baton@$chart_digest"
