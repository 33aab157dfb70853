#!/bin/bash
# Builds the root file system of a MySQL 8 image, once, and prints its folder. The paths are those of the official image.
# The server is conda-forge's. The C library, the shell and the clients come from the MySQL 9.7 root file system.
#
# usage: dev/images/mysql-8-rootfs.sh 8.0|8.4
set -euo pipefail
cd "$(dirname "$0")"
# shellcheck source=dev/lib.sh
. ../lib.sh

# add_base ROOT: folders, users, the shell and the clients.
add_base() {
  local root=$1 name
  mkdir -p "$root"/{proc,sys,dev,etc/mysql/conf.d,run/mysqld,var/lib/mysql{,-files}} \
    "$root"/usr/{bin,sbin,lib/x86_64-linux-gnu,lib64/mysql/plugin,share/mysql}
  install -d -m 1777 "$root/tmp"
  ln -s ../run "$root/var/run"
  for name in bin sbin lib lib64; do ln -s "usr/$name" "$root/$name"; done
  cp "$debian"/etc/{passwd,group,nsswitch.conf} "$root/etc/"
  cp "$debian"/usr/bin/{busybox,mysql,mysqladmin} "$root/usr/bin/"
  for name in $("$root/usr/bin/busybox" --list); do
    [ -e "$root/usr/bin/$name" ] || ln -s busybox "$root/usr/bin/$name"
  done
  # The server also links to the last three, which are empty in today's C library.
  for name in $(chroot "$debian" /lib64/ld-linux-x86-64.so.2 --list /usr/bin/mysql | grep -o '/[^ ]*') \
    /lib/x86_64-linux-gnu/{libpthread.so.0,libdl.so.2,librt.so.1}; do
    chroot "$debian" cat "$name" | install -m 755 /dev/stdin "$root$name"
  done
}

# add_server ROOT: this build looks for its libraries in ../lib and its plugins in ../lib/plugin.
add_server() {
  local root=$1 file
  strip -o "$root/usr/sbin/mysqld" "$conda/bin/mysqld"
  for file in "$conda"/lib/plugin/{auth_socket,component_reference_cache,mysql_clone,semisync_*}.so; do
    strip -o "$root/usr/lib64/mysql/plugin/${file##*/}" "$file"
  done
  ln -s ../lib64/mysql/plugin "$root/usr/lib/plugin"
  for file in $(ldd "$conda/bin/mysqld" | grep -o "$conda/[^ ]*"); do
    strip -o "$root/usr/lib/${file##*/}" "$file"
  done
  cp -r "$conda"/share/mysql/{english,charsets} "$root/usr/share/mysql/"
}

# add_time_zones ROOT: without the copies in posix/ and right/.
add_time_zones() {
  cp -a /usr/share/zoneinfo "$1/usr/share/"
  rm -rf "$1"/usr/share/zoneinfo/{posix,right,localtime}
  cp "$tzinfo/mysql_tzinfo_to_sql" "$1/usr/bin/"
}

# fetch_tzinfo FOLDER: neither conda-forge's server nor the 9.7 root file system has mysql_tzinfo_to_sql.
fetch_tzinfo() {
  ../sid.sh "$1/apt"
  (cd "$1" && APT_CONFIG="$1/apt/apt.conf" apt_download mysql-server-core)
  dpkg-deb --fsys-tarfile "$1"/*.deb | tar -x -C "$1" --strip-components=3 ./usr/bin/mysql_tzinfo_to_sql
  rm -rf "$1/apt" "$1"/*.deb
}

build() {
  add_base "$1"
  add_server "$1"
  add_time_zones "$1"
  # $ORIGIN needs /proc, which a container has and this chroot does not.
  LD_LIBRARY_PATH=/usr/lib chroot "$1" /usr/sbin/mysqld --version
  chroot "$1" /usr/bin/mysql --version
  chroot "$1" /usr/bin/mysql_tzinfo_to_sql /usr/share/zoneinfo/UTC UTC
}

series=${1:-}
[[ $series == 8.[04] ]] || die "usage: dev/images/mysql-8-rootfs.sh 8.0|8.4"
debian="$(./mysql-rootfs.sh)"
conda="$(../conda/fetch.sh "mysqld-$series")/env"
tzinfo="$(artifact mysql-tzinfo "$(basename "$debian")" "fetching mysql_tzinfo_to_sql" fetch_tzinfo)"
key="$(basename "$(dirname "$conda")")-$(cat mysql-8-rootfs.sh <(basename "$debian") | sha256sum | cut -c1-16)"
artifact mysql-8-rootfs "$key" "making the MySQL $series root file system" build
