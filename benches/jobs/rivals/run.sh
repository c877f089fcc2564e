#!/bin/bash
# Compares the installed queen with BullMQ and RabbitMQ (see ../README.md), with servers that are removed at the end. Its
# arguments are those of rounds.py. The servers listen on 127.0.0.1, on RIVALS_PORT (default: 6440) and the next five.
# AGAINST_LIBRARIES=VERSION adds queen's library of that release.
set -euo pipefail
# shellcheck source=scripts/cluster.sh
source "$(dirname "$0")/../../../scripts/cluster.sh"
here=$root/benches/jobs/rivals
port=${RIVALS_PORT:-6440}
redis_version=8.8.0 rabbitmq_version=4.2.5
redis=$root/target/rivals/redis rabbitmq=$root/target/rivals/rabbitmq

{
    "$root/scripts/conda.sh" "$redis" "redis-server=$redis_version"
    "$root/scripts/conda.sh" "$rabbitmq" "rabbitmq-server=$rabbitmq_version"
    make --silent -C "$root" clients/typescript/node_modules/.package-lock.json
    PATH=$root/target/node/bin:$bin:$PATH
    (cd "$root/clients/typescript" && node_modules/.bin/tsc)
    if [ ! "$here/node_modules/.package-lock.json" -nt "$here/package-lock.json" ]; then
        (cd "$here" && npm ci --ignore-scripts --no-audit --no-fund)
    fi
} >&2
export RELEASED=
if [ -n "${AGAINST_LIBRARIES:-}" ]; then RELEASED=$("$root/benches/released.sh" "$AGAINST_LIBRARIES"); fi

cluster=$(server mktemp -d /var/tmp/queen-rivals-XXXXXX)
folder=$(mktemp -d /var/tmp/queen-rivals-XXXXXX)
pids=()
finish() {
    if [ -s "$folder/rabbitmq.pid" ]; then pids+=("$(cat "$folder/rabbitmq.pid")"); fi
    kill -KILL "${pids[@]}" || true
    wait
    if is_up "$cluster"; then stop_cluster "$cluster" immediate; fi
    server rm -rf "$cluster"
    rm -rf "$folder"
} 2>/dev/null
trap finish EXIT

# wait_for NAME TEXT: waits until the log of a server has this text.
wait_for() {
    local began=$SECONDS
    until grep -qs "$2" "$folder/$1.log"; do
        if [ $((SECONDS - began)) -ge 120 ] || ! kill -0 "${pids[-1]}" 2>/dev/null; then
            echo "$1 does not start:" >&2
            tail -n 20 "$folder/$1.log" >&2
            return 1
        fi
        sleep 0.2
    done
}

# start_redis NAME PORT [OPTION...]
start_redis() {
    mkdir "$folder/$1"
    "$redis/bin/redis-server" --bind 127.0.0.1 --port "$2" --dir "$folder/$1" --save '' --maxmemory-policy noeviction \
        "${@:3}" >"$folder/$1.log" 2>&1 &
    pids+=($!)
    wait_for "$1" 'Ready to accept connections'
}

# start_rabbitmq PORT: Erlang takes the next two ports.
start_rabbitmq() {
    cat >"$folder/rabbitmq.conf" <<END
listeners.tcp.1 = 127.0.0.1:$1
distribution.listener.interface = 127.0.0.1
log.console = true
quorum_queue.commands_soft_limit = 512
raft.segment_max_entries = 32768
END
    # RabbitMQ would start this as a daemon, which outlives it.
    "$rabbitmq/bin/epmd" -address 127.0.0.1 -port $(($1 + 1)) >"$folder/epmd.log" 2>&1 &
    pids+=($!)
    PATH=$rabbitmq/bin:$PATH HOME=$folder ERL_EPMD_ADDRESS=127.0.0.1 ERL_EPMD_PORT=$(($1 + 1)) \
        RABBITMQ_DIST_PORT=$(($1 + 2)) RABBITMQ_NODENAME=rivals@localhost RABBITMQ_CONFIG_FILE=$folder/rabbitmq.conf \
        RABBITMQ_MNESIA_BASE=$folder/rabbitmq RABBITMQ_LOG_BASE=$folder RABBITMQ_ENABLED_PLUGINS_FILE=$folder/plugins \
        RABBITMQ_PID_FILE=$folder/rabbitmq.pid "$rabbitmq/bin/rabbitmq-server" </dev/null >"$folder/rabbitmq.log" 2>&1 &
    pids+=($!)
    wait_for rabbitmq 'Server startup complete'
}

password=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')
new_cluster "$cluster" "$password"
start_cluster "$cluster" "port=$port" listen_addresses=127.0.0.1 max_connections=400 shared_buffers=2GB max_wal_size=4GB \
    checkpoint_timeout=30min jit=off
export POSTGRES_URL POSTGRES_PID REDIS_FSYNC_URL REDIS_FSYNC_PID REDIS_MEMORY_URL REDIS_MEMORY_PID
export RABBITMQ_URL RABBITMQ_PID SERVER_VERSIONS
POSTGRES_URL=postgres://postgres:$password@127.0.0.1:$port POSTGRES_PID=$(server head -n 1 "$cluster/data/postmaster.pid")
start_redis redis-fsync $((port + 1)) --appendonly yes --appendfsync always
REDIS_FSYNC_URL=redis://127.0.0.1:$((port + 1)) REDIS_FSYNC_PID=${pids[-1]}
start_redis redis-memory $((port + 2))
REDIS_MEMORY_URL=redis://127.0.0.1:$((port + 2)) REDIS_MEMORY_PID=${pids[-1]}
start_rabbitmq $((port + 3))
RABBITMQ_URL=amqp://127.0.0.1:$((port + 3)) RABBITMQ_PID=$(cat "$folder/rabbitmq.pid")
SERVER_VERSIONS="$("$bin/pg_config" --version | cut -d ' ' -f 1,2), Redis $redis_version, RabbitMQ $rabbitmq_version"

python3 "$here/rounds.py" "$@"
