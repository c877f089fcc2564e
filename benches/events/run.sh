#!/bin/bash
# Compares the installed queen with an outbox and NATS JetStream (see README.md), with servers that are removed at the end.
# Its arguments are those of rounds.py. The servers listen on 127.0.0.1, on EVENTS_PORT (default: 6450) and the next two.
# AGAINST names the programs of a PostgreSQL with another build of queen, which then runs in the same rounds.
set -euo pipefail
# shellcheck source=scripts/cluster.sh
source "$(dirname "$0")/../../scripts/cluster.sh"
here=$root/benches/events port=${EVENTS_PORT:-6450}
nats=$root/target/rivals/nats

{
    # Installing Debian's package would start a server.
    mkdir -p "$nats"
    if [ ! -d "$nats/usr" ]; then (cd "$nats" && apt-get download nats-server && dpkg -x nats-server_*.deb .); fi
    make --silent -C "$root" clients/typescript/node_modules/.package-lock.json
    PATH=$root/target/node/bin:$nats/usr/sbin:$bin:$PATH
    (cd "$root/clients/typescript" && node_modules/.bin/tsc)
    if [ ! "$here/node_modules/.package-lock.json" -nt "$here/package-lock.json" ]; then
        (cd "$here" && npm ci --ignore-scripts --no-audit --no-fund)
    fi
} >&2

folder=$(mktemp -d /var/tmp/queen-events-XXXXXX)
nats-server --jetstream --store_dir "$folder" --addr 127.0.0.1 --port $((port + 1)) --log "$folder/log" &
nats_pid=$!
clusters=() urls=()
finish() {
    kill "$nats_pid" || true
    wait
    for cluster in "${clusters[@]}"; do
        if is_up "$cluster"; then stop_cluster "$cluster" immediate; fi
        server rm -rf "$cluster"
    done
    rm -rf "$folder"
}
trap finish EXIT

# add_server PROGRAMS PORT
add_server() {
    local bin=$1 cluster password
    cluster=$(server mktemp -d /var/tmp/queen-events-XXXXXX)
    clusters+=("$cluster")
    password=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')
    new_cluster "$cluster" "$password"
    start_cluster "$cluster" "port=$2" listen_addresses=127.0.0.1 shared_buffers=2GB max_wal_size=4GB checkpoint_timeout=30min jit=off
    urls+=("postgres://postgres:$password@127.0.0.1:$2")
}

add_server "$bin" "$port"
if [ -n "${AGAINST:-}" ]; then add_server "$(realpath "$AGAINST")" $((port + 2)); fi
nats-server --version
POSTGRES_URLS="${urls[*]}" NATS_PORT=$((port + 1)) NATS_PID=$nats_pid PYTHONPATH=$root/benches python3 "$here/rounds.py" "$@"
