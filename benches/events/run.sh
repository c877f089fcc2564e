#!/bin/bash
# Compares the installed queen with an outbox and NATS JetStream (see README.md), with servers that are removed at the end.
# Its arguments are those of rounds.py. The servers listen on 127.0.0.1, on EVENTS_PORT (default: 6450) and the next.
set -euo pipefail
# shellcheck source=scripts/cluster.sh
source "$(dirname "$0")/../../scripts/cluster.sh"
here=$root/benches/events port=${EVENTS_PORT:-6450}
nats=$root/target/rivals/nats node=$root/target/job-libraries/node

{
    # Installing Debian's package would start a server.
    mkdir -p "$nats"
    if [ ! -d "$nats/usr" ]; then (cd "$nats" && apt-get download nats-server && dpkg -x nats-server_*.deb .); fi
    "$root/scripts/conda.sh" "$node" nodejs=22
    make --silent -C "$root" typescript-packages
    PATH=$node/bin:$nats/usr/sbin:$bin:$PATH
    (cd "$here" && npm ci --ignore-scripts --no-audit --no-fund)
} >&2

cluster=$(server mktemp -d /var/tmp/queen-events-XXXXXX)
folder=$(mktemp -d /var/tmp/queen-events-XXXXXX)
pids=()
finish() {
    kill "${pids[@]}" || true
    wait
    if is_up "$cluster"; then stop_cluster "$cluster" immediate; fi
    server rm -rf "$cluster"
    rm -rf "$folder"
}
trap finish EXIT

nats-server --jetstream --store_dir "$folder" --addr 127.0.0.1 --port $((port + 1)) --log "$folder/log" &
pids+=($!)
password=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')
new_cluster "$cluster" "$password"
start_cluster "$cluster" "port=$port" listen_addresses=127.0.0.1 shared_buffers=2GB max_wal_size=4GB checkpoint_timeout=30min jit=off
nats-server --version
POSTGRES_URL=postgres://postgres:$password@127.0.0.1:$port NATS_PORT=$((port + 1)) PYTHONPATH=$root/benches \
    SERVER_PIDS="$(server head -n 1 "$cluster/data/postmaster.pid") ${pids[*]}" python3 "$here/rounds.py" "$@"
