#!/bin/bash
# Compares Python's worker processes with Celery's (see ../README.md), on servers that are removed at the end. Its arguments
# are those of rounds.py. The servers listen on 127.0.0.1, on PREFORK_PORT (default: 6450) and the next one.
set -euo pipefail
# shellcheck source=scripts/cluster.sh
source "$(dirname "$0")/../../../scripts/cluster.sh"
here=$root/benches/jobs/prefork
port=${PREFORK_PORT:-6450}
redis=$root/target/rivals/redis python=$root/target/rivals/python

{
    "$root/scripts/conda.sh" "$redis" redis-server=8.8.0
    if [ ! "$python/bin/celery" -nt "$here/requirements.txt" ]; then
        python3 -m venv --clear "$python"
        "$python/bin/pip" install -q --disable-pip-version-check -r "$here/requirements.txt" -e "$root/clients/python"
    fi
} >&2

cluster=$(server mktemp -d /var/tmp/queen-prefork-XXXXXX)
"$redis/bin/redis-server" --bind 127.0.0.1 --port $((port + 1)) --save '' --loglevel nothing >/dev/null &
export REDIS_PID=$! REDIS_URL=redis://127.0.0.1:$((port + 1)) DATABASE_URL POSTGRES_PID
finish() {
    kill "$REDIS_PID" || true
    if is_up "$cluster"; then stop_cluster "$cluster" immediate; fi
    server rm -rf "$cluster"
}
trap finish EXIT

password=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')
new_cluster "$cluster" "$password"
start_cluster "$cluster" "port=$port" listen_addresses=127.0.0.1
DATABASE_URL=postgres://postgres:$password@127.0.0.1:$port/postgres
POSTGRES_PID=$(server head -n 1 "$cluster/data/postmaster.pid")
"$bin/psql" -Xq "$DATABASE_URL" -c "CREATE EXTENSION IF NOT EXISTS queen" >/dev/null
if ! kill -0 "$REDIS_PID"; then
    echo "Redis does not start. If its port is in use, set PREFORK_PORT." >&2
    exit 1
fi

"$python/bin/python" "$here/rounds.py" "$@"
