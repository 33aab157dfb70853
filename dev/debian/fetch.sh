#!/bin/bash
# Makes a program of Debian 12 ready to be started as a plain process, once, and prints its folder, which holds a launcher
# of the program's name: what changes name servers and proxies must have changed real ones, and what Prometheus and Argo CD
# shall read is read by Prometheus and Lua. MySQL Router and HAProxy 3 come from Debian sid, because Debian 12 lacks them.
#
# usage: dev/debian/fetch.sh knotd|named|haproxy|haproxy-3|mysqlrouter|promtool|lua5.3
set -euo pipefail
cd "$(dirname "$0")"
# shellcheck source=dev/lib.sh
. ../lib.sh

# Each with what it needs beyond what every Debian has.
case "${1:-}" in
  knotd)
    packages=('knot=3.2.*' libdnssec9 libknot13 libzscanner4 libcap-ng0 libedit2 libgnutls30 liblmdb0 liburcu8 libbpf1
      libxdp1 libbsd0 libnettle8 libhogweed6 libidn2-0 libp11-kit0 libtasn1-6 libunistring2 libgmp10 libelf1 libmd0
      libffi8) ;;
  haproxy)
    packages=('haproxy=2.6.*' liblua5.3-0 libopentracing-c-wrapper0 libopentracing1 libpcre2-8-0 libssl3) ;;
  haproxy-3)
    packages=('haproxy=3.*' libc6 libcrypt1 libgcc-s1 libjemalloc2 liblua5.4-0 libopentracing-c-wrapper0t64
      libopentracing1 libpcre2-8-0 libssl3t64 libstdc++6 libzstd1 zlib1g) ;;
  named)
    packages=('bind9=1:9.18.*' 'bind9-libs=1:9.18.*' libcap2 libfstrm0 libgssapi-krb5-2 libicu72 libjemalloc2 libjson-c5
      libk5crypto3 libkeyutils1 libkrb5-3 libkrb5support0 liblmdb0 libmaxminddb0 libnghttp2-14 libprotobuf-c1 libssl3
      libuv1 libxml2) ;;
  mysqlrouter)
    packages=('mysql-router=9.7.*' libc6 libgcc-s1 libgoogle-perftools4t64 libicu78 liblz4-1 liblzma5 libprotobuf32t64
      libssl3t64 libstdc++6 libtcmalloc-minimal4t64 libunwind8 libxxhash0 libzstd1 zlib1g) ;;
  promtool) packages=('prometheus=2.42.*') ;;
  lua5.3) packages=('lua5.3=5.3.*' libreadline8 libtinfo6) ;;
  *) die "usage: dev/debian/fetch.sh knotd|named|haproxy|haproxy-3|mysqlrouter|promtool|lua5.3" ;;
esac
name=$1
# Without the version.
program=${name%-[0-9]*}
# With what controls it.
declare -A launchers=([knotd]='knotd knotc')

build() {
  local folder=$1 debs="$1/debs"
  mkdir "$debs"
  if [ "$name" = mysqlrouter ] || [ "$name" = haproxy-3 ]; then
    APT_CONFIG="$(../sid.sh "$folder/apt")"
    export APT_CONFIG
  fi
  (cd "$debs" && apt_download "${packages[@]}") ||
    { echo 'hint: this needs the archive of Debian 12'; return 1; }
  find "$debs" -name '*.deb' -exec dpkg -x {} "$folder" ';'
  rm -rf "$debs" "${folder:?}"/{apt,usr/share}
  for launcher in ${launchers[$program]:-$program}; do
    cat >"$folder/$launcher" <<'LAUNCHER'
#!/bin/sh
here=$(dirname "$(readlink -f "$0")")
libraries="$here/usr/lib/x86_64-linux-gnu:$here/lib/x86_64-linux-gnu:$here/usr/lib/mysql-router"
# What comes with a C library of its own is run by that.
loader="$here/usr/lib64/ld-linux-x86-64.so.2"
program="$here/usr/sbin/$(basename "$0")"
[ -x "$program" ] || program="$here/usr/bin/$(basename "$0")"
[ ! -e "$loader" ] || exec "$loader" --library-path "$libraries" "$program" "$@"
export LD_LIBRARY_PATH="$libraries"
exec "$program" "$@"
LAUNCHER
    chmod 755 "$folder/$launcher"
  done
  "$folder/$program" -V || "$folder/$program" -v || "$folder/$program" --version
}

artifact "$name" "$(hash_of fetch.sh)" "making $name ready" build
