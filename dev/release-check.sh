#!/usr/bin/env bash
# Rehearses a release with a registry on loopback and a temporary key, and verifies it as a user would.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=dev/lib.sh
. dev/lib.sh
export BATON_BINARY="${BATON_BINARY:-$PWD/target/debug/baton}" COSIGN_PASSWORD='' SOURCE=https://git.example/baton
work="$(mktemp -d)"
cosign="$(dev/conda/fetch.sh cosign)/cosign"
crane="$(dev/conda/fetch.sh crane)/crane"
helm="$(dev/kubernetes/build.sh helm)/helm"

# The loop below can read the file before the background process has created it.
touch "$work/registry"
"$crane" registry serve --address 127.0.0.1:0 >"$work/registry" 2>&1 &
registry=$!
trap 'kill "$registry"; rm -rf "$work"' EXIT
for _ in {1..100}; do
  port="$(sed -n 's/.*serving on port \([0-9]*\).*/\1/p' "$work/registry")"
  [ -z "$port" ] || break
  sleep 0.1
done
[ -n "$port" ] || die "no registry: $(cat "$work/registry")"
target="127.0.0.1:$port/release"

# An empty signing configuration keeps cosign from contacting a certificate authority or a transparency log.
(cd "$work" && "$cosign" generate-key-pair 2>/dev/null && "$cosign" signing-config create --out none.json &&
  "$cosign" trusted-root create --out root.json)
release() {
  COSIGN_KEY="$work/cosign.key" COSIGN_OPTIONS="--signing-config $work/none.json --trusted-root $work/root.json" dev/release.sh "$@"
}
references="$(release "$target")"
image=${references%$'\n'*} chart=${references#*$'\n'}

check=(--key "$work/cosign.pub" --trusted-root "$work/root.json" --insecure-ignore-tlog)
# attested TYPE REFERENCE: verifies an attestation and prints its predicate.
attested() { "$cosign" verify-attestation "${check[@]}" --type "$1" "$2" 2>>"$work/log" | jq -r .payload | head -n 1 | base64 -d | jq .predicate; }
for one in "$image" "$chart"; do
  "$cosign" verify "${check[@]}" "$one" >/dev/null 2>>"$work/log" || die "$one is not signed: $(cat "$work/log")"
  [ "$(attested slsaprovenance1 "$one" | jq -r '.buildDefinition.resolvedDependencies[0].digest.gitCommit')" = "$(git rev-parse HEAD)" ] ||
    die "$one has no provenance that names HEAD"
done
attested cyclonedx "$image" | jq -e 'any(.components[]; .name == "kube") and all(.components[]; .name != "insta")' >/dev/null ||
  die "the SBOM of the image is missing or wrong"
"$helm" template baton "oci://${chart%@*}" --plain-http | grep -F "image:" | grep -qF "$image" || die "the chart runs another image"
# A modified image must fail verification.
other="$("$crane" mutate "$image" --label changed=yes --tag "$target/baton:other" 2>>"$work/log")"
! "$cosign" verify "${check[@]}" "$other" >/dev/null 2>&1 || die "$other is unsigned but passed verification"
# Archives for two architectures become one signed image. The arm64 archive is the same image with another platform.
for architecture in amd64 arm64; do
  "$crane" mutate "$image" --set-platform "linux/$architecture" --output "$work/$architecture.tar" 2>>"$work/log"
done
references="$(release "$target-multi" "$work/amd64.tar" "$work/arm64.tar")"
index=${references%$'\n'*}
"$cosign" verify "${check[@]}" "$index" >/dev/null 2>>"$work/log" || die "$index is not signed: $(cat "$work/log")"
for architecture in amd64 arm64; do
  [ "$("$crane" config --platform "linux/$architecture" "$index" | jq -r .architecture)" = "$architecture" ] ||
    die "$index has no image for $architecture"
done
# Uncommitted changes must be refused.
git clone --quiet . "$work/tree" 2>>"$work/log"
cp dev/release.sh "$work/tree/dev/"
touch "$work/tree/new"
! env -u BATON_BINARY "$work/tree/dev/release.sh" "$target" 2>"$work/refused" || die "dev/release.sh accepted uncommitted changes"
grep -qF '?? new' "$work/refused" || die "dev/release.sh failed, but not because of uncommitted changes: $(cat "$work/refused")"
say "- the release is signed, has an SBOM and a provenance, and its chart runs its image"
