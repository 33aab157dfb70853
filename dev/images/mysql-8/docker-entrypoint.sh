#!/bin/sh
# Starts mysqld as the user mysql, or runs any other command unchanged. The first start initializes the data directory.
#
#   MYSQL_ALLOW_EMPTY_PASSWORD=1     required for the first start: root@localhost gets no password
set -eu

case ${1:-} in -*) set -- mysqld "$@" ;; esac
[ "${1:-}" = mysqld ] || exec "$@"
if [ "$(id -u)" = 0 ]; then
  chown -R mysql:mysql /var/lib/mysql /var/run/mysqld
  exec gosu mysql "$0" "$@"
fi
if [ ! -d /var/lib/mysql/mysql ]; then
  : "${MYSQL_ALLOW_EMPTY_PASSWORD:?must be set to initialize the data directory}"
  "$@" --initialize-insecure
fi
exec "$@"
