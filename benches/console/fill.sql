-- Fills the database of the benchmark (see README.md). Only the history is written directly into a table.
DROP EXTENSION IF EXISTS queen;
CREATE EXTENSION queen;
CREATE EXTENSION IF NOT EXISTS pg_stat_statements;
SET synchronous_commit = off;

\echo 100,000 partitions with 12 messages each
SELECT queen.configure('orders', '{"owner": "inventory", "runbook": "https://wiki.example/orders"}');
SELECT format($$
    SELECT count(*) FROM queen.push_batch((
        SELECT json_agg(json_build_object(
                   'queue', 'orders', 'partition', 'customer-' || n / 12, 'transactionId', 'order-' || n,
                   'payload', json_build_object('order', n, 'item', 'lamp', 'amount', n %% 500, 'note', md5(n::text))))
          FROM generate_series(%s, %s) n))$$, first, first + 5999)
  FROM generate_series(0, 1199999, 6000) first \gexec

\echo 1,000,000 dead letters of 500 failures
-- Returns the error of an order: 30% have the first failure, 5% the second, and 498 failures share the rest. The
-- failures differ in letters, because fingerprints ignore numbers.
CREATE FUNCTION pg_temp.error_of(n int) RETURNS text LANGUAGE sql RETURN
    CASE WHEN n / 12 % 20 < 6 THEN 'the warehouse did not answer for order ' || n
         WHEN n / 12 % 20 = 6 THEN 'order ' || n || ' has no sku'
         ELSE 'order ' || n || ' breaks the rule ' || translate((abs(hashint4(n) % 498))::text, '0123456789', 'klmnopqrst') END;
-- In each partition, inventory fails 10 messages and processes 2. billing processes all but the first 2,000 partitions.
SELECT format($$
    SELECT count(queen.nack(m.lease_id, m.transaction_id, pg_temp.error_of((m.payload ->> 'order')::int), 'dlq'))
      FROM generate_series(%s, %s) p, queen.pop('orders', 'inventory', 1, 'customer-' || p, subscription_mode => 'all') m$$,
    first, first + 199)
  FROM generate_series(0, 99999, 200) first, generate_series(1, 10) round ORDER BY first \gexec
SELECT format($$
    SELECT count(*) FROM generate_series(%s, %s) p,
           queen.pop('orders', %L, 12, 'customer-' || p, auto_ack => true, subscription_mode => 'all')$$, first, first + 499, name)
  FROM (VALUES ('inventory', 0), ('billing', 2000)) g(name, start), generate_series(start, 99999, 500) first \gexec
SELECT count(*) FROM queen.pop('orders', 'billing', auto_ack => true);

\echo 2,000 queues with 5 groups each
SELECT format($$SELECT queen.push_many('shop-%s', '{1, 2, 3}')$$, n),
       format($$SELECT count(*) FROM generate_series(1, 5) g,
                       queen.pop('shop-%s', 'reader-' || g, auto_ack => true, subscription_mode => 'all')$$, n)
  FROM generate_series(1, 2000) n \gexec

\echo 99 dead letters of 20 kB, and one of 60 MiB
SELECT queen.push('scans', jsonb_build_object('image', (SELECT string_agg(md5(n || '.' || i), '') FROM generate_series(1, bytes / 32) i)),
                  partition => 'scanner-' || n, transaction_id => 'scan-' || n)
  FROM generate_series(1, 100) n, LATERAL (SELECT CASE n WHEN 100 THEN 60 << 20 ELSE 20000 END) s(bytes);
SELECT queen.nack(m.lease_id, m.transaction_id, 'the image is unreadable', 'dlq')
  FROM generate_series(1, 100) n, queen.pop('scans', 'archive', 1, 'scanner-' || n, subscription_mode => 'all') m;

\echo 1,000,000 scheduled jobs, 10,000 retrying and 1,000 running ones, 100 workers and 200 schedules
SELECT queen.declare_jobs('reminders');
CREATE FUNCTION pg_temp.job(n int) RETURNS jsonb LANGUAGE sql
    RETURN jsonb_build_object('job_type', 'send_reminder', 'payload', jsonb_build_object('customer', n));
-- Later runs find the same jobs for 7 days, which is the longest lease.
SELECT format($$
    SELECT count(*) FROM generate_series(%s, %s) n, queen.push('reminders', pg_temp.job(n), delay => interval '75 days' + n * interval '1 second')$$,
    first, first + 4999)
  FROM generate_series(0, 999999, 5000) first \gexec
SELECT count(*) FROM queen.push_many('reminders', ARRAY(SELECT pg_temp.job(n) FROM generate_series(1, 11000) n));
SELECT $$SELECT count(queen.nack(m.lease_id, m.transaction_id, 'TimeoutError: the mail server did not answer', delay => '75 days', job => 'send_reminder',
                                 traceback => repeat(E'  File "/srv/shop/jobs.py", line 41, in send_reminder\n    mail.send(customer)\n', 20)))
           FROM queen.pop('reminders', batch => 100) m$$
  FROM generate_series(1, 100) \gexec
SELECT format($$SELECT queen.report_worker('shop-%s 4711', '__QUEUE_MODE__', '{reminders}', jsonb_build_object('leases', array_agg(DISTINCT lease_id)))
                  FROM queen.pop('reminders', batch => 10, lease_seconds => 7 * 86400)$$, n)
  FROM generate_series(1, 100) n \gexec
SELECT queen.schedule('reminders', 'yearly-' || n, '30 2 1 1 * Europe/Berlin', pg_temp.job(n)) FROM generate_series(1, 200) n;

\echo 30 days of history of 200 groups
-- The rows have the form and the times that queen.record_counts keeps. Each group gets about 1,000 messages a second,
-- and has a random backlog. One group of five gets dead letters in every minute.
INSERT INTO queen.count_history (tenant, at, took, counts)
SELECT queen.current_tenant(), date_trunc('minute', now()) - age * interval '1 minute', '0',
       json_object_agg(gid, json_build_array(
           (100000 - age)::bigint * (60000 + gid) + (random() * 9999)::int, (random() * 9999)::int, (random() * 9999)::int,
           (random() * 99)::int, fails * ((100000 - age) * (10 + gid) + (random() * 9)::int),
           fails * (random() * 9999)::int, fails * (random() * 99)::int))
  FROM generate_series(1, 30 * 1440) age, generate_series(0, 200) gid, LATERAL (SELECT (gid % 10 < 2)::int) f(fails)
 WHERE age <= 2 * 1440 OR age % 15 = 0
 GROUP BY age;

VACUUM ANALYZE;
