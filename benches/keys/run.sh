#!/bin/bash
# Runs a benchmark of this folder (see README.md) with the installed queen, in a cluster that is removed at the end.
#   run.sh many_keys|blocked_keys [OPTION...]
set -euo pipefail
# shellcheck source=scripts/cluster.sh
source "$(dirname "$0")/../../scripts/cluster.sh"
cd "$root"
if [[ ! ${1:-} =~ ^(many|blocked)_keys$ ]]; then
    echo "usage: $0 many_keys|blocked_keys [OPTION...]" >&2
    exit 2
fi

folder=$(server mktemp -d /var/tmp/queen-keys-XXXXXX)
finish() {
    if is_up "$folder"; then stop_cluster "$folder" immediate; fi
    server rm -rf "$folder"
}
trap finish EXIT
new_cluster "$folder" unused
start_cluster "$folder" listen_addresses= port=6432 shared_buffers=2GB max_wal_size=4GB checkpoint_timeout=30min

target/python/bin/python "benches/keys/$1.py" --dsn "host=$folder port=6432 user=postgres dbname=postgres" "${@:2}"
