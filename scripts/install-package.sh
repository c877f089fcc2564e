#!/bin/sh
# Installs the extension into a PostgreSQL @MAJOR@: ./install.sh [PG_CONFIG]
# With DESTDIR, installs below that folder.
set -eu

pg_config=${1:-pg_config}
here=$(cd "$(dirname "$0")" && pwd)

case $("$pg_config" --version) in
"PostgreSQL @MAJOR@"[!0-9]*) ;;
*)
    echo "this build is for PostgreSQL @MAJOR@, but $pg_config belongs to $("$pg_config" --version)" >&2
    exit 1
    ;;
esac

lib=${DESTDIR:-}$("$pg_config" --pkglibdir)
extension=${DESTDIR:-}$("$pg_config" --sharedir)/extension

mkdir -p "$lib" "$extension"
# Create a new file, because a running PostgreSQL may still use the old one.
rm -f "$lib/queen.so"
install -m 644 "$here/lib/queen.so" "$lib/"
install -m 644 "$here"/extension/* "$extension/"

echo "installed in $lib and $extension"
echo "next: set shared_preload_libraries = 'queen', restart PostgreSQL, run CREATE EXTENSION queen"
echo "to upgrade instead: restart PostgreSQL, then run $here/bin/queen-update-databases"
echo "the sidecar, queen's HTTP server, is $here/bin/queen; queen.service beside it is an example of a systemd unit"
