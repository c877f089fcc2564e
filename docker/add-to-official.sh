#!/bin/sh
# Adds queen to the official image `postgres`, which sets PG_MAJOR.
#   add-to-official.sh DEBIAN_PACKAGE
set -eu

dpkg --install "$1"
# initdb copies this file, so queen is preloaded even if a mounted folder hides the script below.
cat >>"/usr/share/postgresql/$PG_MAJOR/postgresql.conf.sample" <<CONF
shared_preload_libraries = 'queen'
tcp_keepalives_idle = 30
tcp_keepalives_interval = 10
tcp_keepalives_count = 3
CONF
# The entry point runs the scripts in the order of their names, and those of users may need the extension.
install -D -m 755 "$(dirname "$0")/initdb.sh" /docker-entrypoint-initdb.d/00-00-queen.sh
