#!/bin/bash
# Builds and tests the projects whose dependencies the workspace lacks: examples/rust, and the transactions of Diesel and
# SeaORM. Needs the installed extension, libpq and curl.
# QUEEN_TEST_PORT   PostgreSQL's port on 127.0.0.1 (default: 25435). The example listens on the next one
set -euo pipefail
cd "$(dirname "$0")/../.."
source scripts/cluster.sh

cargo=${CARGO:-cargo} port=${QUEEN_TEST_PORT:-25435}
export CARGO_TARGET_DIR=$PWD/target/rust-projects CARGO_PROFILE_DEV_DEBUG=false

folder=$(mktemp -u /tmp/queen-rust-XXXXXX)
private_folder "$folder"
trap 'jobs -pr | xargs -r kill -9 || true; stop_cluster "$folder" immediate; rm -rf "$folder"' EXIT
new_cluster "$folder" secret
start_cluster "$folder" listen_addresses=127.0.0.1 "port=$port" fsync=off
export SERVER_URL=postgres://postgres:secret@127.0.0.1:$port
export DATABASE_URL=$SERVER_URL/postgres ADDRESS=127.0.0.1:$((port + 1)) EXPORT_FOLDER=$folder/exports

# sql DATABASE STATEMENTS
sql() { "$bin/psql" -XqAt -v ON_ERROR_STOP=1 "$SERVER_URL/$1" -c "$2"; }

# await TEXT FILE
await() {
    for _ in $(seq 600); do
        if grep -qs "$1" "$2"; then return; fi
        sleep 0.1
    done
    echo "FAILED: $2 lacks \"$1\"" >&2
    cat "$folder/service.log" >&2
    return 1
}

"$cargo" test --manifest-path examples/rust/Cargo.toml
if [ "$(sql postgres "SELECT count(*) FROM pg_database WHERE datname ~ '^_sqlx_test'")" != 0 ]; then
    echo "FAILED: sqlx could not drop the database of a test" >&2
    exit 1
fi

"$cargo" run --manifest-path examples/rust/Cargo.toml -- deploy
sql postgres "CREATE ROLE billing LOGIN PASSWORD 'billing' IN ROLE queen_service;
              GRANT SELECT, INSERT, UPDATE ON account, payment TO billing;
              SELECT FROM unnest('{payments,receipts,exports}'::text[]) queue, queen.grant('push, consume', queue, 'billing')"
DATABASE_URL=postgres://billing:billing@127.0.0.1:$port/postgres "$CARGO_TARGET_DIR/debug/billing" serve >"$folder/service.log" &
await 'the worker runs' "$folder/service.log"
curl -fsS --noproxy '*' -X PUT "$ADDRESS/payments/1" --json '{"account": "ada", "cents": 2000}'
await 'receipt for 2000 cents' "$folder/service.log"
curl -fsS --noproxy '*' -X POST "$ADDRESS/exports"
await ada,2000 "$EXPORT_FOLDER/balances.csv"
kill $!
wait $!
if grep -E 'WARN|ERROR' "$folder/service.log"; then exit 1; fi

for database in diesel sea_orm; do
    sql postgres "CREATE DATABASE $database"
    sql $database "CREATE EXTENSION queen"
done
"$cargo" test --manifest-path tests/install/orms/Cargo.toml
