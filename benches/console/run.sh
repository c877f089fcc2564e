#!/bin/bash
# Measures the web console with a large database (see README.md). The arguments select parts: routes, pages, consoles,
# outage. The first run fills a cluster in CONSOLE_DATA (default: /var/tmp/queen-console), and later runs use it again.
set -euo pipefail
source "$(dirname "$0")/../../scripts/cluster.sh"
source "$(dirname "$0")/../../scripts/sidecar.sh"

(cd "$root" && "${CARGO:-cargo}" build --release -p queen-sidecar && make --silent console-packages)
PATH=$root/target/node/bin:$PATH
folder=${CONSOLE_DATA:-/var/tmp/queen-console}
export PGHOST=$folder PGPORT=6432 PGUSER=postgres PGDATABASE=postgres PSQL=$bin/psql

finish() {
    stop_sidecar "$folder" || true
    if is_up "$folder"; then stop_cluster "$folder"; fi
}
private_folder "$folder"
trap finish EXIT
server test -e "$folder/data" || new_cluster "$folder" "$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')"
start_cluster "$folder" listen_addresses= port=$PGPORT shared_buffers=1GB max_wal_size=8GB \
    shared_preload_libraries=queen,pg_stat_statements
if ! server test -e "$folder/filled"; then
    "$PSQL" -Xq -v ON_ERROR_STOP=1 -o /dev/null -f "$root/benches/console/fill.sql"
    server touch "$folder/filled"
fi
url=$(start_sidecar "$folder" $PGPORT postgres 0)

QUEEN_URL=$url SCREENSHOTS=$root/target/console-benchmark node "$root/benches/console/measure.mjs" "$@"
