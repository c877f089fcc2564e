#!/bin/bash
# Takes the manual's pictures of the web console from a temporary cluster with the demo's shop. `make pictures` runs this.
set -euo pipefail
source "$(dirname "$0")/../../scripts/cluster.sh"
source "$(dirname "$0")/../../scripts/sidecar.sh"

folder=$(server mktemp -d /tmp/queen-pictures-XXXXXX)
clean_up() {
    kill "${traffic:-}" 2>/dev/null || true
    stop_sidecar "$folder" || true
    if is_up "$folder"; then stop_cluster "$folder" immediate; fi
    server rm -rf "$folder"
}
trap clean_up EXIT
new_cluster "$folder" unused
start_cluster "$folder" listen_addresses= port=6432 queen.low_disk_percent=0
psql=("$bin/psql" -Xq -h "$folder" -p 6432 -U postgres -d postgres -v ON_ERROR_STOP=1)
"${psql[@]}" -c 'CREATE EXTENSION queen' -f "$root/examples/demo/shop.sql" >/dev/null
"${psql[@]}" <<<'SELECT shop_traffic() \watch 1' >/dev/null &
traffic=$!

# With authentication, the console shows who has to approve a replay.
export JWT_ENABLED=true JWT_SECRET="the secret of this temporary sidecar"
url=$(start_sidecar "$folder" 6432 postgres 0)
node "$root/examples/demo/pictures.mjs" "$url" "$root/docs/pictures"
