#!/bin/bash
# Shows a tour of queen in a temporary PostgreSQL cluster. Each step shows its SQL and the result, and checks the
# result. The exit status is 0 only if all checks passed.
set -euo pipefail
source "$(dirname "$0")/../../scripts/cluster.sh"
source "$(dirname "$0")/../../scripts/sidecar.sh"
source "$(dirname "$0")/../../scripts/build.sh"
source "$(dirname "$0")/screen.sh"

install_extension
finish_sidecar

folder=$(server mktemp -d /tmp/queen-demo-XXXXXX)
clean_up() {
    stop_sidecar "$folder" || true
    if is_up "$folder"; then stop_cluster "$folder" immediate; fi
    server rm -rf "$folder"
}
trap clean_up EXIT
start() { start_cluster "$folder" listen_addresses= port=6432; }
new_cluster "$folder" "$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')"
start
sql() { "$bin/psql" -Xq -h "$folder" -p 6432 -U postgres -d postgres -v ON_ERROR_STOP=1 "$@"; }

say "$(sql -At -c "SELECT 'queen in PostgreSQL ' || current_setting('server_version')"), in a temporary cluster: $folder"

heading "A shop with a queue for its orders"
run <<'SQL'
CREATE EXTENSION queen;
CREATE TABLE shop_order (id int PRIMARY KEY, customer text, cents int);
CREATE TABLE invoice (order_id int PRIMARY KEY, cents int);
-- By default, retries take an hour.
SELECT queen.configure('orders', '{"retryLimit": 3, "retryBackoff": "none"}')->'retryLimit' AS retry_limit;
SQL
check "the queue exists" orders "SELECT queue FROM queen.queues"

heading "Orders and their messages are stored in one transaction"
run <<'SQL'
BEGIN;
INSERT INTO shop_order VALUES (1, 'ada', 4200), (2, 'bob', 990), (3, 'ada', 1500), (4, 'bob', 70);
SELECT string_agg(p.transaction_id || ' ' || p.status, ', ') AS pushed
FROM shop_order o, queen.push('orders', to_jsonb(o), o.customer, 'order-' || o.id) p;
COMMIT;
SQL
check "four orders, four messages" 4/4 \
    "SELECT (SELECT count(*) FROM shop_order) || '/' || (SELECT count(*) FROM queen.messages('orders'))"

heading "After a ROLLBACK, neither the order nor the message exists"
run quiet <<'SQL'
BEGIN;
INSERT INTO shop_order VALUES (5, 'bob', 100000);
SELECT queen.push('orders', '{"id": 5}', 'bob', 'order-5');
ROLLBACK;
SQL
check "no new order, and no new message" 4/4 \
    "SELECT (SELECT count(*) FROM shop_order) || '/' || (SELECT count(*) FROM queen.messages('orders'))"

heading "The group shipping gets every message, in order for each customer"
run <<'SQL'
CREATE TABLE parcel AS
SELECT lease_id, partition AS customer, "offset", (payload->>'id')::int AS order_id
FROM queen.pop('orders', 'shipping', batch => 100, max_partitions => 0);
SELECT customer, array_agg(order_id ORDER BY "offset") AS orders FROM parcel GROUP BY 1 ORDER BY 1;
SELECT queen.ack_lease(lease_id) AS acknowledged FROM parcel GROUP BY lease_id;
SQL
check "all four messages, in order" "ada 1,3;bob 2,4" \
    "SELECT string_agg(customer || ' ' || orders, ';' ORDER BY customer)
     FROM (SELECT customer, string_agg(order_id::text, ',' ORDER BY \"offset\") AS orders FROM parcel GROUP BY 1) p"

heading "The group billing takes a message, writes the invoice and acknowledges in one transaction"
run <<'SQL'
CREATE FUNCTION bill_one() RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    m queen.message;
BEGIN
    SELECT * INTO m FROM queen.pop('orders', 'billing');
    IF m.message_id IS NULL THEN
        RETURN 'nothing to bill';
    END IF;
    BEGIN  -- an error in this block rolls back the invoice, but not the pop
        INSERT INTO invoice VALUES ((m.payload->>'id')::int, (m.payload->>'cents')::int);
        PERFORM queen.ack_lease(m.lease_id);
        RETURN m.transaction_id || ' billed';
    EXCEPTION WHEN OTHERS THEN
        PERFORM queen.nack(m.lease_id, m.transaction_id, SQLERRM);
        RETURN m.transaction_id || ' failed, attempt ' || m.delivery_attempt;
    END;
END $$;
SELECT bill_one() FROM generate_series(1, 5);
SQL
check "four invoices, and no messages left" 4/0 \
    "SELECT (SELECT count(*) FROM invoice) || '/' || (SELECT count(*) FROM queen.pop('orders', 'billing'))"

heading "A message that billing cannot process becomes a dead letter after three retries"
run quiet <<'SQL'
SELECT queen.push('orders', '{"id": 6, "cents": "a lot"}', 'bob', 'order-6');
SQL
attempt="SELECT bill_one();"
run <<<"$attempt"
for _ in 2 3; do repeat "$attempt"; done
[ -z "$(sql -At -c "SELECT 1 FROM queen.dlq('orders')")" ] || failed "it became a dead letter before its retries were used up"
repeat "$attempt"
run <<'SQL'
SELECT partition, transaction_id, retry_count, error, payload FROM queen.dlq('orders');
SQL
check "a dead letter after four failures" "order-6 billing 3" \
    "SELECT transaction_id || ' ' || consumer_group || ' ' || retry_count FROM queen.dlq('orders')"

heading "After the error is corrected, the message moves back into the queue"
run <<'SQL'
SELECT queen.dlq_move_all('orders') ->> 'moved' AS moved;
SELECT m.payload, queen.ack_lease(m.lease_id) AS acknowledged FROM queen.pop('orders', 'billing') m;
SQL
check "no dead letters and no messages left" 0/0 \
    "SELECT (SELECT count(*) FROM queen.dlq('orders')) || '/' || (SELECT count(*) FROM queen.pop('orders', 'billing'))"

heading "PostgreSQL crashes while a consumer holds a lease"
run quiet <<'SQL'
SELECT queen.push('orders', '{"id": 7, "cents": 300}', 'ada', 'order-7');
SQL
run <<'SQL'
SELECT transaction_id, delivery_attempt FROM queen.pop('orders', 'billing', lease_seconds => 2);
SQL
say "pg_ctl stop -m immediate; pg_ctl start"
stop_cluster "$folder" immediate
start
check "acknowledged messages stay acknowledged" "4 invoices, 1 to bill" \
    "SELECT (SELECT count(*) FROM invoice) || ' invoices, ' || pending + processing || ' to bill'
     FROM queen.consumer_groups WHERE queue = 'orders' AND consumer_group = 'billing'"
await "the leased message is delivered again when its lease has expired" "order-7" \
    "SELECT m.transaction_id FROM queen.pop('orders', 'billing') m, queen.ack_lease(m.lease_id)"

heading "Operators see each queue and group"
run <<'SQL'
SELECT queue, partitions, messages, pending, processing, dead_letters FROM queen.queues;
SQL
check "billing has no pending messages, and shipping has two: the replay was not for it" "billing 0;shipping 2" \
    "SELECT string_agg(consumer_group || ' ' || pending, ';' ORDER BY consumer_group) FROM queen.consumer_groups"

source "$(dirname "$0")/http.sh"
source "$(dirname "$0")/flow.sh"
source "$(dirname "$0")/console.sh"
