#!/bin/bash
# Builds the root file system of a MySQL 8 image, once, and prints its folder. The paths are those of the official image.
# The server and the clients are conda-forge's. The other programs are this machine's, and only those that the official image has:
# https://github.com/docker-library/mysql/blob/master/8.4/Dockerfile.oracle
#
# usage: dev/images/mysql-8-rootfs.sh 8.0|8.4
set -euo pipefail
cd "$(dirname "$0")"
# shellcheck source=dev/lib.sh
. ../lib.sh

# add_base ROOT: folders, users and the locale C.UTF-8.
add_base() {
  local root=$1 name
  mkdir -p "$root"/{proc,sys,dev,etc/mysql/conf.d,run/mysqld,var/lib/mysql{,-files}} \
    "$root"/usr/{bin,sbin,lib/x86_64-linux-gnu,lib64/mysql/plugin,share/mysql}
  install -d -m 1777 "$root/tmp"
  ln -s ../run "$root/var/run"
  for name in bin sbin lib lib64; do ln -s "usr/$name" "$root/$name"; done
  printf 'root:x:0:0::/root:/bin/bash\nmysql:x:999:999::/var/lib/mysql:/bin/bash\n' >"$root/etc/passwd"
  printf 'root:x:0:\nmysql:x:999:\n' >"$root/etc/group"
  echo 'hosts: files dns' >"$root/etc/nsswitch.conf"
  cp -r --parents /usr/lib/locale/C.utf8 "$root"
}

# add_tools ROOT: coreutils, the shell and the archivers.
add_tools() {
  local programs file
  mapfile -t programs < <(
    dpkg --listfiles coreutils | grep 'bin/'
    PATH=/usr/bin:/usr/sbin type -P awk bash bzip2 find gosu grep gzip openssl sed tar xargs xz zstd
  )
  cp "${programs[@]}" "$1/usr/bin/"
  ln -s bash "$1/usr/bin/sh"
  # The server also links to the last four.
  for file in $(ldd "${programs[@]}" 2>/dev/null | grep -Eo '/[^ ]*\.so[.0-9]*' | sort -u) \
    /lib/x86_64-linux-gnu/{libpthread.so.0,libdl.so.2,librt.so.1,libresolv.so.2}; do
    install -D -m 755 "$file" "$1$file"
  done
}

# add_program ROOT PROGRAM FOLDER: conda-forge's builds look for their libraries in ../lib.
add_program() {
  local file
  strip -o "$1/usr/$3/${2##*/}" "$2"
  for file in $(ldd "$2" | grep -o "${2%/bin/*}/[^ ]*"); do
    [ -e "$1/usr/lib/${file##*/}" ] || strip -o "$1/usr/lib/${file##*/}" "$file"
  done
}

# add_mysql ROOT: the server looks for its plugins in ../lib/plugin.
add_mysql() {
  local root=$1 file
  add_program "$root" "$conda/bin/mysqld" sbin
  for file in "$conda/bin/my_print_defaults" "$clients"/bin/mysql{,admin,dump,_tzinfo_to_sql}; do add_program "$root" "$file" bin; done
  for file in "$conda"/lib/plugin/{auth_socket,component_reference_cache,mysql_clone,semisync_*}.so; do
    strip -o "$root/usr/lib64/mysql/plugin/${file##*/}" "$file"
  done
  ln -s ../lib64/mysql/plugin "$root/usr/lib/plugin"
  cp -r "$conda"/share/mysql/{english,charsets} "$root/usr/share/mysql/"
}

# add_time_zones ROOT: without the copies in posix/ and right/.
add_time_zones() {
  cp -a /usr/share/zoneinfo "$1/usr/share/"
  rm -rf "$1"/usr/share/zoneinfo/{posix,right,localtime}
}

build() {
  ../tools.sh bzip2 gosu xz-utils zstd
  add_base "$1"
  add_tools "$1"
  add_mysql "$1"
  add_time_zones "$1"
  # $ORIGIN needs /proc, which a container has and this chroot does not.
  chroot "$1" /bin/sh -ec 'export PATH=/bin:/sbin LD_LIBRARY_PATH=/usr/lib
    mysqld --version; mysql --version; mysqldump --version; mysql_tzinfo_to_sql /usr/share/zoneinfo/UTC UTC'
}

series=${1:-}
[[ $series == 8.[04] ]] || die "usage: dev/images/mysql-8-rootfs.sh 8.0|8.4"
conda="$(../conda/fetch.sh "mysqld-$series")/env"
clients="$(../conda/fetch.sh "mysql-$series")/env"
key="$(basename "$(dirname "$conda")")-$(hash_of mysql-8-rootfs.sh)"
artifact mysql-8-rootfs "$key" "making the MySQL $series root file system" build
