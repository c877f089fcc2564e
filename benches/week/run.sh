#!/bin/bash
# Simulates a week of traffic in an hour (see README.md), with a PostgreSQL cluster and a sidecar that are removed at
# the end. WEEK_MINUTES sets the duration (default: 60), and WEEK_FOLDER the folder for the figures (default:
# target/week).
set -euo pipefail
source "$(dirname "$0")/../../scripts/cluster.sh"
source "$(dirname "$0")/../../scripts/sidecar.sh"

(cd "$root" && "${CARGO:-cargo}" build --release -p queen-sidecar -p queen-benches --bin queen --bin week)
figures=${WEEK_FOLDER:-$root/target/week}
mkdir -p "$figures"

folder=$(server mktemp -d /tmp/queen-week-XXXXXX)
finish() {
    stop_sidecar "$folder" || true
    if is_up "$folder"; then stop_cluster "$folder" immediate; fi
    server rm -rf "$folder"
}
trap finish EXIT
new_cluster "$folder" "$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')"
start_cluster "$folder" listen_addresses= port=6432 shared_preload_libraries=queen,pg_stat_statements
"$bin/psql" -Xq -h "$folder" -p 6432 -U postgres -v ON_ERROR_STOP=1 -o /dev/null \
    -c "CREATE EXTENSION queen"
url=$(start_sidecar "$folder" 6432 postgres 0)

QUEEN_URL=$url DATABASE_URL="host=$folder port=6432 user=postgres" SIDECAR_PID=$(sidecar_pid "$folder") \
    WEEK_MINUTES=${WEEK_MINUTES:-60} WEEK_FOLDER=$figures "${CARGO_TARGET_DIR:-$root/target}/release/week"
