#!/bin/bash
# Builds and installs the extension, and starts two shards, a router and a sidecar in the background, all on this machine.
# Prints their addresses. `make down` stops them.
# QUEEN_SHARDS_PGPORT      port of the router on 127.0.0.1; the shards use the next two (default: 6550)
# QUEEN_SHARDS_HTTP_PORT   port of the sidecar on 127.0.0.1 (default: 6633)
set -euo pipefail
source "$(dirname "$0")/cluster.sh"
source "$(dirname "$0")/sidecar.sh"
source "$(dirname "$0")/build.sh"
source "$(dirname "$0")/up-folder.sh"

port=${QUEEN_SHARDS_PGPORT:-6550}
servers=("$folder-router" "$folder-shard0" "$folder-shard1")
router=${servers[0]}

install_extension
finish_sidecar

# sql SERVER: runs the SQL from stdin in the server's database `queen`.
sql() { "$bin/psql" -XqAt -h "${servers[$1]}" -p $((port + $1)) -U postgres -d queen -v ON_ERROR_STOP=1 >/dev/null; }

stop_sidecar "$router"
for n in 0 1 2; do
    private_folder "${servers[n]}"
    if ! server test -e "${servers[n]}/data/PG_VERSION"; then
        new_cluster "${servers[n]}" "$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')"
    fi
    if is_up "${servers[n]}"; then stop_cluster "${servers[n]}"; fi
    start_cluster "${servers[n]}" "port=$((port + n))" listen_addresses=127.0.0.1
    connection=(-h "${servers[n]}" -p $((port + n)) -U postgres)
    # A router cannot be updated, so an outdated one makes room for a new one.
    outdated=$("$bin/psql" -XqAt "${connection[@]}" -d queen 2>/dev/null -c "SELECT installed_version
        FROM pg_available_extensions WHERE name = 'queen' AND installed_version <> default_version" || true)
    if [ "$n" != 0 ]; then
        PSQL=$bin/psql "$root/scripts/update-databases.sh" "${connection[@]}"
    elif [ -n "$outdated" ]; then
        echo "the router of queen $outdated is now the database \"queen $outdated\""
        "$bin/psql" -Xq "${connection[@]}" -d postgres -c "ALTER DATABASE queen RENAME TO \"queen $outdated\""
    fi
    "$bin/createdb" "${connection[@]}" queen 2>/dev/null || true
    echo "SET client_min_messages = warning; CREATE EXTENSION IF NOT EXISTS queen_shards CASCADE" | sql "$n"
done
for n in 1 2; do echo "SELECT queen_shards.set_shard($((n - 1)), 2); ALTER ROLE queen_router LOGIN" | sql "$n"; done
sql 0 <<SQL
SELECT queen_shards.set_router(ARRAY['host=${servers[1]} port=$((port + 1)) dbname=queen',
                                     'host=${servers[2]} port=$((port + 2)) dbname=queen'], 'queen_router');
SQL
url=$(start_sidecar "$router" "$port" queen "${QUEEN_SHARDS_HTTP_PORT:-6633}")

echo "two shards, a router and a sidecar are running; 'make down' stops them. Their data and logs are in $folder-*"
echo "QUEEN_URL=$url"
for n in 0 1 2; do
    names=(DATABASE_URL SHARD_0_URL SHARD_1_URL)
    echo "${names[n]}=postgresql://postgres:$(server cat "${servers[n]}/password")@127.0.0.1:$((port + n))/queen"
done
