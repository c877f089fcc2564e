#!/bin/bash
# Fills a database, moves it to another PostgreSQL with pg_upgrade, and checks its contents there. A second database has
# background work that is due meanwhile. Both servers must have the extension. Needs `make python-packages`.
#   test-pg-upgrade.sh OLD_BIN_FOLDER NEW_BIN_FOLDER [OPTION_OF_PG_UPGRADE...]
set -euo pipefail
usage="usage: test-pg-upgrade.sh OLD_BIN_FOLDER NEW_BIN_FOLDER [OPTION_OF_PG_UPGRADE...]"
old=$(realpath "${1:?$usage}")
new=$(realpath "${2:?$usage}")
root=$(realpath "$(dirname "$0")/..")
export LC_ALL=C.UTF-8

as_server=()
if [ "$(id -u)" = 0 ]; then as_server=(runuser -u postgres --); fi
cd /tmp
folder=$("${as_server[@]}" mktemp -d /tmp/queen-pg-upgrade-XXXXXX)
# pg_upgrade writes into the current folder.
cd "$folder"

# pg_ctl BIN_FOLDER CLUSTER ARGUMENT...
pg_ctl() { "${as_server[@]}" "$1/pg_ctl" --silent --wait -D "$folder/$2" -l "$folder/$2.log" "${@:3}"; }

clean_up() {
    if [ $? != 0 ]; then tail -n 20 "$folder"/*.log "$folder"/new/pg_upgrade_output.d/*/log/*.log >&2 || true; fi
    if [ -e old/postmaster.pid ]; then pg_ctl "$old" old stop -m immediate; fi
    if [ -e new/postmaster.pid ]; then pg_ctl "$new" new stop -m immediate; fi
    rm -rf "$folder"
}
trap clean_up EXIT

# create_cluster BIN_FOLDER CLUSTER
create_cluster() {
    # pg_upgrade needs the same choice of checksums on both sides, and the default depends on the version.
    "${as_server[@]}" "$1/initdb" -D "$2" -U postgres -A trust -E UTF8 --locale=C --data-checksums --no-sync >/dev/null
    cat >>"$2/postgresql.conf" <<END
listen_addresses = ''
unix_socket_directories = '$folder'
port = 6432
fsync = off
shared_preload_libraries = 'queen'
END
}

data_set() {
    "$root/target/python/bin/python" -B "$root/tests/upgrade/check.py" "$1" \
        --dsn "host=$folder port=6432 user=postgres dbname=shop" --expect "$folder/expect.json"
}

# sql DATABASE ARGUMENT...
sql() { "$new/psql" -XqAt -v ON_ERROR_STOP=1 -h "$folder" -p 6432 -U postgres -d "$@"; }

without_workers=(-o '-c queen.background_worker=off')
create_cluster "$old" old
create_cluster "$new" new
pg_ctl "$old" old start "${without_workers[@]}"
sql postgres -c 'CREATE DATABASE shop' -c 'CREATE DATABASE due'
data_set fill
sql due -f "$root/tests/upgrade/due_work.sql" >/dev/null
pg_ctl "$old" old stop

"${as_server[@]}" "$new/pg_upgrade" -U postgres --no-sync -b "$old" -B "$new" -d old -D new "${@:3}"

pg_ctl "$new" new start "${without_workers[@]}"
sql due -c 'CALL expect_work(is_done => false)'
data_set check
sql postgres -c 'DROP DATABASE shop'
pg_ctl "$new" new stop
pg_ctl "$new" new start
sql due -c 'CALL expect_work(is_done => true)' -c VACUUM
"$new/pg_dump" -h "$folder" -p 6432 -U postgres due >/dev/null
echo "the work that was due has waited, and is done once"
