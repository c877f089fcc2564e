-- The shop's background jobs, for the console's page Jobs. shop.sql includes this file, and calls run_jobs() once a second.

SELECT queen.declare_jobs(queue, settings => '{"attempts": 10000, "copies": false}') FROM unnest('{customers, reports, statements}'::text[]) queue;

CREATE FUNCTION job(job_type text, payload jsonb) RETURNS jsonb LANGUAGE sql
    RETURN jsonb_build_object('job_type', job_type, 'payload', payload);

-- The long job that the worker is running.
CREATE TABLE running_job (lease_id uuid NOT NULL, transaction_id text NOT NULL, ends_at timestamptz NOT NULL);

-- Does what the worker of a job library does in one second. sync_customer always fails, and build_report takes a minute.
CREATE FUNCTION run_jobs() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    m queen.message;
BEGIN
    FOR m IN SELECT * FROM queen.pop('customers', batch => 10) LOOP
        IF m.payload ->> 'job_type' = 'sync_customer' THEN
            PERFORM queen.nack(m.lease_id, m.transaction_id, 'TimeoutError: the CRM did not answer within 10 s',
                               delay => least(m.delivery_attempt, 6) * interval '5 minutes', job => 'sync_customer', traceback =>
'Traceback (most recent call last):
  File "/srv/shop/jobs.py", line 41, in sync_customer
    crm.update(customer)
  File "/srv/shop/crm.py", line 18, in update
    raise TimeoutError("the CRM did not answer within 10 s")
TimeoutError: the CRM did not answer within 10 s');
        ELSE
            PERFORM queen.ack(m.partition_id, m.transaction_id, lease_id => m.lease_id);
        END IF;
    END LOOP;

    PERFORM queen.ack_lease(lease_id) FROM queen.pop('statements');

    PERFORM queen.set_progress(lease_id, transaction_id, jsonb_build_object('secondsLeft', extract(epoch FROM ends_at - now())::int))
       FROM running_job;
    PERFORM queen.ack_with_result(lease_id, transaction_id, '{"file": "report.pdf"}') FROM running_job WHERE ends_at <= now();
    -- A job that someone has cancelled has lost its lease.
    DELETE FROM running_job r WHERE ends_at <= now() OR NOT EXISTS (SELECT FROM queen.renew_leases(ARRAY[r.lease_id], 60));
    IF NOT EXISTS (SELECT FROM running_job) THEN
        PERFORM queen.push('reports', job('build_report', '{"of": "sales"}'), transaction_id => 'sales', unique_until => 'settled');
        INSERT INTO running_job SELECT lease_id, transaction_id, now() + interval '1 minute' FROM queen.pop('reports', lease_seconds => 60);
    END IF;

    PERFORM queen.report_worker('shop-1 4711', '__QUEUE_MODE__', '{customers, reports, statements}', jsonb_build_object(
        'library', 'demo in SQL', 'concurrency', 4, 'leases', ARRAY(SELECT lease_id FROM running_job)));
END $$;

SELECT queen.push('customers', job('sync_customer', jsonb_build_object('customer', n))) FROM generate_series(1, 3) n;
SELECT queen.push('customers', job('send_reminder', jsonb_build_object('customer', n)), delay => n * interval '7 hours',
                  timer_key => 'reminder-' || n)
  FROM generate_series(1, 8) n;
SELECT queen.push('reports', job('build_report', '{"of": "sales"}'), transaction_id => 'sales', unique_until => 'settled');
SELECT queen.schedule('reports', 'close_books', '30 2 * * * Europe/Berlin', job('close_books', '{}'));
SELECT queen.schedule('customers', 'expire_carts', '* * * * *', job('expire_carts', '{}'));

SELECT queen.open_flow('customers', job('report_statements', '{}'), name => 'monthly statements') AS flow \gset
SELECT queen.configure_flow(:'flow', stop_on_failure => false);
SELECT queen.push_to_flow(:'flow', 'statements', job('send_statement', jsonb_build_object('to', 'customer-' || n || '@example.com')))
  FROM generate_series(1, 200) n;
SELECT queen.seal_flow(:'flow');
SELECT run_jobs();
