#!/bin/bash
# Lints the examples in Java and Go, and runs each through failures, a kill and a seek. Needs the installed extension.
# QUEEN_TEST_PORT   PostgreSQL's port on 127.0.0.1 (default: 25433)
set -euo pipefail
cd "$(dirname "$0")/../.."
scripts/prerequisites.sh java go
source scripts/cluster.sh

example=$PWD/examples/java-and-go build=$PWD/target/languages port=${QUEEN_TEST_PORT:-25433}
export CLASSPATH=$build:/usr/share/java/postgresql.jar GO111MODULE=off GOPATH=/usr/share/gocode
javac -Xlint:all,-path -Werror -d "$build" "$example/Billing.java"
gofmt "$example/billing.go" | diff "$example/billing.go" -
go vet "$example/billing.go"
go build -o "$build/billing" "$example/billing.go"

folder=$(mktemp -u /tmp/queen-languages-XXXXXX)
private_folder "$folder"
trap 'jobs -pr | xargs -r kill -9 || true; stop_cluster "$folder" immediate; rm -rf "$folder"' EXIT
new_cluster "$folder" secret
start_cluster "$folder" listen_addresses=127.0.0.1 "port=$port" fsync=off

as_admin() { "$bin/psql" -XqAt -v ON_ERROR_STOP=1 -h "$folder" -p "$port" -U postgres "$@"; }
sql() { as_admin app -c "$1"; }

# await WHAT CONDITION
await() {
    for _ in $(seq 600); do
        if [ "$(sql "SELECT $2")" = t ]; then return; fi
        sleep 0.1
    done
    echo "FAILED in $language: $1" >&2
    return 1
}

# billing LOGIN ARGUMENT...: replaces the subshell, so that $! is the program.
billing() {
    export JDBC_URL="jdbc:postgresql://127.0.0.1:$port/app?user=$1&password=$1"
    export DATABASE_URL="postgresql://$1:$1@127.0.0.1:$port/app?sslmode=disable"
    if [ "$language" = Java ]; then exec java Billing "${@:2}"; else exec "$build/billing" "${@:2}"; fi
}

is_right='NOT EXISTS (SELECT account, sum(cents) FROM payments GROUP BY 1 EXCEPT TABLE balances)'
for language in Java Go; do
    as_admin -c 'CREATE DATABASE app'
    as_admin app -v shop_password=shop -v ledger_password=ledger -f "$example/setup.sql"
    sql "SELECT FROM queen.configure('billing', '{\"retryLimit\": 1}');
         ALTER TABLE balances ADD CONSTRAINT outage CHECK (cents <> 13)"
    (billing shop publish "Zoë's" 13)
    (billing shop publish "Zoë's" 4000000000)
    if (billing ledger publish intruder 1 2>/dev/null); then exit 1; fi

    billing ledger subscribe &
    await "a failing event blocks its key" "(SELECT waiting = 1 FROM queen.blocked_keys) AND NOT EXISTS (TABLE balances)"
    sql "ALTER TABLE balances DROP CONSTRAINT outage; SELECT FROM queen.blocked_keys, queen.dlq_move_v1(dlq_id)"
    await "the replay and its follower are booked" "$is_right"

    # The process dies after it has written a balance.
    sql "CREATE FUNCTION linger() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(3); RETURN NULL; END';
         CREATE TRIGGER linger AFTER INSERT ON balances EXECUTE FUNCTION linger();
         WITH paid AS (INSERT INTO payments SELECT n % 20, n FROM generate_series(1, 500) n RETURNING *)
         SELECT FROM paid, unnest('{Paid,Viewed}'::text[]) type,
                     queen.push('billing', jsonb_build_object('type', type, 'cents', cents), account)"
    await "the handler runs" "EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'PgSleep')"
    kill -9 $!
    wait $! || true
    sql 'DROP TRIGGER linger ON balances'
    billing ledger subscribe &
    billing ledger subscribe &
    await "two processes book each payment once" "$is_right"

    sql "SELECT FROM queen.seek('billing', 'ledger', to_timestamp => '2000-01-01')"
    await "a seek books nothing again" "NOT queen.has_work('billing', 'ledger') AND $is_right"
    jobs -pr | xargs kill
    await "SIGTERM ends the subscribers" "NOT EXISTS (SELECT FROM pg_stat_activity WHERE usename = 'ledger')"
    wait
    echo "$language: $(sql 'SELECT count(*) FROM payments') payments are booked once each"
    as_admin -c 'DROP DATABASE app WITH (FORCE)' -c 'DROP ROLE shop, ledger'
done
