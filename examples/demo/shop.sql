-- Gives the web console something to show: console.sh runs this file, and then calls shop_traffic() once a second.

SELECT queen.configure('orders', '{"owner": "billing team", "runbook": "https://wiki.example/orders", "retryLimit": 3, "retryBackoff": "none",
    "deadLetterRules": [{"pattern": "has no address", "class": "permanent", "code": "no_address"}]}');
SELECT queen.configure('refunds', '{"owner": "payments team", "requireApproval": true, "retryLimit": 0,
    "deadLetterRules": [{"pattern": "timed out", "class": "transient", "code": "timeout"}]}');
SELECT queen.configure('mails');
CREATE SEQUENCE order_id START 1001;

-- Pushes new orders. One of 80 has no address.
CREATE FUNCTION take_orders(how_many int) RETURNS void LANGUAGE sql AS $$
    SELECT queen.push('orders', jsonb_build_object('order', id, 'cents', 500 + id * 37 % 9000)
                      || CASE WHEN id % 80 = 0 THEN '{}' ELSE '{"address": "1 Queen Street"}' END::jsonb,
                      'customer-' || id % 25, 'order-' || id)
      FROM (SELECT nextval('order_id') AS id FROM generate_series(1, how_many)) o;
$$;

-- Processes up to `how_many` messages. An order without an address fails. When the order is replayed, it succeeds, as if the
-- shop had asked the customer for the address.
CREATE FUNCTION work(queue text, consumer_group text, how_many int) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    m queen.message;
BEGIN
    FOR n IN 1..how_many LOOP
        SELECT * INTO m FROM queen.pop(queue, consumer_group);
        EXIT WHEN m.message_id IS NULL;
        IF consumer_group = 'billing' AND NOT m.payload ? 'address' AND m.transaction_id NOT LIKE 'dlq:%' THEN
            PERFORM queen.nack(m.lease_id, m.transaction_id, format('order %s has no address', m.payload ->> 'order'));
        ELSE
            PERFORM queen.ack_lease(m.lease_id);
        END IF;
    END LOOP;
END $$;

\ir jobs.sql

-- What happens in the shop in one second. The group shipping is too slow.
CREATE FUNCTION shop_traffic() RETURNS void LANGUAGE sql AS $$
    SELECT take_orders(4);
    SELECT queen.push('mails', '{"subject": "Thank you for your order"}') FROM generate_series(1, 2);
    SELECT work('orders', 'billing', 20);
    SELECT work('orders', 'shipping', 3);
    SELECT work('mails', 'smtp', 20);
    SELECT work('mails', 'digest', 20);
    SELECT work('refunds', 'ledger', 20);
    SELECT run_jobs();
$$;

-- All refunds failed while the payment provider had an outage. bob has planned to replay them.
SELECT queen.push('refunds', jsonb_build_object('refund', n, 'cents', n * 450), 'customer-' || n, 'refund-' || n)
  FROM generate_series(1, 24) n;
SELECT queen.nack(m.lease_id, m.transaction_id, 'the payment provider timed out after 30 s')
  FROM queen.pop('refunds', 'ledger', batch => 100, max_partitions => 0) m;
SET queen.actor = 'bob';
SELECT queen.dlq_plan('refunds after the outage', 'the payment provider works again', filter => '{"queue": "refunds"}');

-- ada has paused a group.
SET queen.actor = 'ada';
SELECT work('mails', 'digest', 20);
SELECT queen.pause_group('mails', 'digest', 'the links in it are wrong');

SELECT take_orders(480);
SELECT work('orders', 'billing', 1000);
