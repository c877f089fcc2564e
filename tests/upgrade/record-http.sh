#!/bin/bash
# Records which HTTP requests this checkout accepts, for the replay in the layer upgrade.
#   record-http.sh FOLDER    writes FOLDER/http.jsonl.gz
# Uses the extension that is installed in the PostgreSQL of PG_CONFIG. Builds the sidecar and the layer http.
set -euo pipefail
if [ $# != 1 ]; then
    echo "usage: $0 FOLDER, such as tests/releases/1.0.0" >&2
    exit 2
fi
folder=$(realpath -m "$1")
if [ -e "$folder/http.jsonl.gz" ]; then
    echo "$folder/http.jsonl.gz exists, and a release's recording never changes" >&2
    exit 1
fi
cd "$(dirname "$0")/../.."
source scripts/test-layers.sh
source scripts/cluster.sh

requests=$(mktemp)
cluster=$(server mktemp -d)
clean_up() {
    if is_up "$cluster"; then stop_cluster "$cluster" immediate; fi
    rm -rf "$cluster" "$requests"
}
trap clean_up EXIT

export QUEEN_PROGRAM=${CARGO_TARGET_DIR:-$PWD/target}/debug/queen
"$cargo" build "${packages[@]}" --bin queen --test http

# These tests are about processes, connections, load and other programs, and send only the plainest requests.
skipped=()
for name in cli:: cli_input:: connection_strings:: generated_clients:: single_sign_on:: \
    connections:: crash:: disconnects:: load:: memory_limits:: \
    nginx:: prometheus_server:: shutdown:: tls:: token_issuers:: unknown_outcome::; do
    skipped+=(--skip "$name")
done
QUEEN_TEST_REQUEST_LOG=$requests PGRX_PG_CONFIG_PATH=$pg_config \
    "$cargo" test "${packages[@]}" --test http -- --quiet --test-threads=4 "${skipped[@]}"

new_cluster "$cluster" unused
start_cluster "$cluster" listen_addresses= port=5432 fsync=off timezone=UTC queen.background_worker=off queen.low_disk_percent=0
PGHOST=$cluster PGPORT=5432 PGUSER=postgres python3 -B tests/upgrade/http_replay/main.py record "$folder" \
    --program "$QUEEN_PROGRAM" --psql "$bin/psql" --requests "$requests"
