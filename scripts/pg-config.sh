#!/bin/sh
# Prints the absolute path of the pg_config for which queen is built. It may not be installed yet.
#   pg-config.sh [PG_CONFIG]     a path, or a name on the PATH. Without it, the script chooses
# SYSTEM_ROOT is put before the paths of the system, for tests.
set -eu

# In the order of preference.
versions='15 18 17 16'
debian=${SYSTEM_ROOT:-}/usr/lib/postgresql

choose() {
    echo "$1"
    exit
}

# Debian's /usr/bin/pg_config only calls that of one version, and prerequisites.sh must know which.
choose_from_path() {
    found=$(command -v "$1") || return 0
    bindir=$("$found" --bindir 2>/dev/null) || true
    case $bindir in "$debian"/*) if [ -x "$bindir/pg_config" ]; then choose "$bindir/pg_config"; fi ;; esac
    case $found in /*) choose "$found" ;; *) choose "$PWD/$found" ;; esac
}

case ${1:-} in
'') ;;
/*) choose "$1" ;;
*/*) choose "$PWD/$1" ;;
*)
    choose_from_path "$1"
    choose "$1"
    ;;
esac

for version in $versions; do
    for bindir in "$debian/$version/bin" "${SYSTEM_ROOT:-}/usr/pgsql-$version/bin"; do
        if [ -x "$bindir/postgres" ]; then choose "$bindir/pg_config"; fi
    done
done

# A client's pg_config does not count.
if [ -x "$(pg_config --bindir 2>/dev/null)/postgres" ]; then
    for version in $versions; do
        case $(pg_config --version) in "PostgreSQL $version"[!0-9]*) choose_from_path pg_config ;; esac
    done
fi

# There is no server, so name one that apt can install. A new container has no lists of packages yet.
offered=$(apt-cache pkgnames postgresql-server-dev- 2>/dev/null) || true
for version in $versions; do
    if echo "$offered" | grep -qx "postgresql-server-dev-$version"; then choose "$debian/$version/bin/pg_config"; fi
done
case $(grep -s '^VERSION_CODENAME=' "${SYSTEM_ROOT:-}/etc/os-release") in
*=noble) choose "$debian/16/bin/pg_config" ;;
*=trixie) choose "$debian/17/bin/pg_config" ;;
*) choose "$debian/15/bin/pg_config" ;;
esac
