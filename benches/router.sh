#!/bin/bash
# Measures PostgreSQL's CPU time for a single push through a router, and directly on its shard. One client runs a prepared
# statement, and no commit waits for the disk. The clusters are removed at the end.
#   router.sh [ROUNDS]    default: 5
set -euo pipefail
# shellcheck source=scripts/cluster.sh
source "$(dirname "$0")/../scripts/cluster.sh"
pushes=5000
export PGPORT=6432 PGUSER=postgres PGDATABASE=postgres

router=$(server mktemp -d /var/tmp/queen-router-XXXXXX)
shard=$(server mktemp -d /var/tmp/queen-shard-XXXXXX)
finish() {
    for folder in "$router" "$shard"; do
        if is_up "$folder"; then stop_cluster "$folder" immediate; fi
        server rm -rf "$folder"
    done
}
trap finish EXIT

# sql FOLDER STATEMENTS
sql() { "$bin/psql" -XqAt -h "$1" -v ON_ERROR_STOP=1 -c "$2" >/dev/null; }

cpu_microseconds() {
    PYTHONPATH=$root/benches python3 -c 'import cpu, sys; print(round(cpu.cpu_seconds(int(sys.argv[1])) * 1e6))' \
        "$(server head -n 1 "$1/data/postmaster.pid")"
}

# measure FOLDER: pushes there, and adds a line to its file `rounds`, with the µs per push of both servers, and of the router.
measure() {
    local on_router on_shard
    on_router=$(cpu_microseconds "$router") on_shard=$(cpu_microseconds "$shard")
    "$bin/pgbench" -n -h "$1" -M prepared -t $pushes -f - <<<"SELECT status FROM queen.push('q', '1')" >/dev/null
    on_router=$(($(cpu_microseconds "$router") - on_router)) on_shard=$(($(cpu_microseconds "$shard") - on_shard))
    echo $(((on_router + on_shard) / pushes)) $((on_router / pushes)) >>"$1/rounds"
}

median_round() { sort -n "$1/rounds" | awk '{ rounds[NR] = $1 " | " $2 } END { print rounds[int((NR + 1) / 2)] }'; }

"$root/scripts/prerequisites.sh" plproxy
for folder in "$router" "$shard"; do
    new_cluster "$folder" unused
    start_cluster "$folder" listen_addresses= "port=$PGPORT" fsync=off
    sql "$folder" 'CREATE EXTENSION queen_shards CASCADE'
done
sql "$shard" "SELECT queen.use_defaults('0.7')"
sql "$shard" 'SELECT queen_shards.set_shard(0, 1); ALTER ROLE queen_router LOGIN'
sql "$router" "SELECT queen_shards.set_router(ARRAY['host=$shard port=$PGPORT dbname=postgres'], 'queen_router')"

for _ in $(seq "${1:-5}"); do
    measure "$shard"
    measure "$router"
done
echo "| a single push | CPU µs | of which on the router |
| --- | ---: | ---: |
| on the shard | $(median_round "$shard") |
| through the router | $(median_round "$router") |"
