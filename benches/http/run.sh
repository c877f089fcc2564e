#!/bin/bash
# Runs the measurements of http-load (see README.md) with the installed queen, in a PostgreSQL cluster and a sidecar that
# are removed at the end. Its arguments are those of rounds.py. HTTP_PORT is the sidecar's port on 127.0.0.1 (default: any).
set -euo pipefail
# shellcheck source=scripts/cluster.sh
source "$(dirname "$0")/../../scripts/cluster.sh"
# shellcheck source=scripts/sidecar.sh
source "$root/scripts/sidecar.sh"
cd "$root"

pgmq=$(scripts/pgmq.sh)
"${CARGO:-cargo}" build --release --locked -p queen-benches --bin http-load
build_sidecar
# Each waiting pop has a connection.
ulimit -n "$(ulimit -Hn)"

folder=$(server mktemp -d /var/tmp/queen-http-XXXXXX)
finish() {
    stop_sidecar "$folder" || true
    if is_up "$folder"; then stop_cluster "$folder" immediate; fi
    server rm -rf "$folder"
}
trap finish EXIT
new_cluster "$folder" "$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')"
start_cluster "$folder" listen_addresses= port=6432 max_connections=400 shared_buffers=2GB max_wal_size=4GB \
    checkpoint_timeout=30min jit=off
dsn="host=$folder port=6432 user=postgres dbname=postgres"
"$bin/psql" -Xq -v ON_ERROR_STOP=1 -d "$dsn" -c "CREATE EXTENSION queen; SELECT queen.use_defaults()" \
    -f "$pgmq/sql/pgmq.sql" >/dev/null
url=$(start_sidecar "$folder" 6432 postgres "${HTTP_PORT:-0}")

HTTP_LOAD=${CARGO_TARGET_DIR:-target}/release/http-load QUEEN_URL=$url DATABASE_URL=$dsn \
    SIDECAR_PID=$(sidecar_pid "$folder") POSTGRES_PID=$(server head -n 1 "$folder/data/postmaster.pid") \
    python3 benches/http/rounds.py "$@"
