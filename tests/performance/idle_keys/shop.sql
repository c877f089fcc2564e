-- The queue `orders` with a key for each order, which keeps settled events for 7 days. Each paragraph is a transaction.
-- `billing` is an ordered subscriber, `analytics` an unordered one, and `shipping` calls pop.
SET statement_timeout = 0;

SELECT queen.configure('orders', '{"namespace": "shop"}');
SELECT queen.declare_events('orders', 'billing', '{"handlers": [{"types": ["*"]}]}');
SELECT queen.declare_events('orders', 'analytics', '{"handlers": [{"types": ["*"]}], "ordered": false}');
SELECT queen.pop('orders', 'shipping');
CREATE TABLE placeholder (name text PRIMARY KEY, value text NOT NULL);
INSERT INTO placeholder VALUES
    ('ordered', '{"handlers": [{"types": ["*"]}]}'),
    ('unordered', '{"handlers": [{"types": ["*"]}], "ordered": false}');
CREATE FUNCTION publish(prefix text, keys int, type text) RETURNS bigint RETURN (
    SELECT count(queen.push('orders', jsonb_build_object('type', type, 'key', prefix || n), prefix || n))
      FROM generate_series(1, keys) n);
CREATE FUNCTION drain(consumer_group text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    LOOP
        PERFORM FROM queen.pop('orders', consumer_group, 1000, max_partitions => 0, auto_ack => true);
        EXIT WHEN NOT FOUND;
    END LOOP;
END $$;

-- These idle keys expire in a day.
SELECT publish('old-', 5, 'Placed');

SELECT drain('billing'), drain('analytics'), drain('shipping');

SELECT pg_sleep_for('6 days');

SELECT publish('order-', <keys>, 'Placed');

SELECT drain('billing'), drain('analytics'), drain('shipping');

-- A page of the newest messages ends among these, which are idle too.
SELECT pg_sleep_for('1 minute');

DO $$
BEGIN
    FOR n IN 1..least(120, <keys>) LOOP
        PERFORM publish('later-' || n || '-', 1, 'Placed');
        COMMIT;
    END LOOP;
END $$;

SELECT drain('billing'), drain('analytics'), drain('shipping');
INSERT INTO placeholder SELECT 'idle_message', message_id FROM queen.messages('orders', 'order-' || <keys> / 2);

SELECT pg_sleep_for('2 hours');

SELECT queen.maintain();

CALL queen.run_maintenance(60000);

-- The active keys: three that were idle, and new ones. `billing` has three dead letters, a retry and a lease.
SELECT publish('order-', 3, 'Paid'), publish('new-', 8, 'Placed');

SELECT queen.nack(lease_id, transaction_id, 'timeout', 'dlq')
  FROM generate_series(1, 3) n, queen.pop('orders', 'billing', partition => 'new-' || n);
SELECT queen.nack(lease_id, transaction_id, 'timeout', delay => '1 hour') FROM queen.pop('orders', 'billing', partition => 'new-4');
SELECT queen.pop('orders', 'analytics', partition => 'new-4');
INSERT INTO placeholder
SELECT unnest('{lease, partition, message, transaction}'::text[]),
       unnest(ARRAY[lease_id::text, partition_id::text, message_id::text, transaction_id])
  FROM queen.pop('orders', 'billing', partition => 'new-5');

INSERT INTO placeholder
SELECT unnest('{dead_letter, dead_partition, dead_message, dead_transaction}'::text[]),
       unnest(ARRAY[id::text, partition_id::text, message_id::text, transaction_id])
  FROM queen.dlq('orders') WHERE partition = 'new-1';
INSERT INTO placeholder SELECT 'fingerprint', fingerprint FROM queen.dlq_failures_v2('orders');
INSERT INTO placeholder SELECT 'retrying_message', message_id FROM queen.messages('orders', 'new-4');
INSERT INTO placeholder SELECT 'waiting_message', message_id FROM queen.messages('orders', 'new-8');

-- Another person asks, so that the cases can approve.
SET LOCAL queen.actor = 'planner';
INSERT INTO placeholder
SELECT 'plan', queen.dlq_plan('outage', 'restart', array_agg(id), canary => 1, if_overtaken => 'replay') ->> 'planId'
  FROM queen.dlq('orders') WHERE partition <> 'new-1';
INSERT INTO placeholder
SELECT unnest('{repair_plan, discard_request}'::text[]),
       unnest(ARRAY[queen.dlq_plan('typo', 'corrected', ARRAY[id], repair => '{"type": "Placed"}', if_overtaken => 'replay') ->> 'planId',
                    queen.dlq_request_discard(ARRAY[id], 'test', 'a test') ->> 'requestId'])
  FROM queen.dlq('orders') WHERE partition = 'new-1';

SELECT queen.push('orders', '{"type": "Reminded"}', 'order-9', delay => '1 minute', timer_key => 'reminder');
SELECT queen.schedule('orders', 'yearly', '0 0 29 2 *', '{"type": "Counted"}', 'order-10');
SELECT queen.report_worker('web-1', 'billing', '{orders}');
SELECT queen.record_trace(partition_id, transaction_id, '1', trace_names => '{checkout}') FROM queen.messages('orders', 'new-5');
INSERT INTO placeholder SELECT 'flow', queen.open_flow('orders', '{"type": "Closed"}', 'order-11', consumer_group => 'shipping');
SELECT queen.configure_flow(value::uuid, keep_members => true), queen.push_to_flow(value::uuid, 'orders', '{"type": "Packed"}', 'order-12')
  FROM placeholder WHERE name = 'flow';

SELECT queen.run_schedule('orders', 'yearly');

SELECT pg_sleep(1);

VACUUM (ANALYZE, INDEX_CLEANUP ON);
