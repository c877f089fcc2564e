-- Background work that is due at once: timers, a schedule, retention and a running plan. scripts/test-pg-upgrade.sh loads
-- this while no worker runs.
CREATE EXTENSION queen;

SELECT queen.push('timers', to_jsonb(n), delay => '0') FROM generate_series(1, 3) n;
SELECT queen.schedule('schedule', 'new year', '@yearly', '1');
UPDATE queen.timer SET (deliver_at, due_at, next_run_at) = (SELECT t, t, t FROM date_trunc('year', now(), 'UTC') t)
 WHERE cron IS NOT NULL;

SELECT queen.configure('expired', '{"retentionSeconds": 60}');
SELECT queen.push('expired', to_jsonb(n)) FROM generate_series(1, 5) n;
UPDATE queen.segment SET created_at = created_at - interval '1 hour';

SELECT queen.push('failed', to_jsonb(n)) FROM generate_series(1, 4) n;
SELECT queen.nack(lease_id, transaction_id, 'broken', 'dlq') FROM queen.pop('failed', 'g', 4, subscription_mode => 'all');
SELECT queen.dlq_plan('mended', 'change 1', ARRAY(SELECT id FROM queen.dlq('failed')), rate => 1000, canary => 0) ->> 'planId' AS plan \gset
SELECT queen.dlq_run(:'plan');

-- Fails unless all of that work still waits, or is done within a minute.
CREATE PROCEDURE expect_work(is_done boolean) LANGUAGE plpgsql AS $$
DECLARE
    wanted constant text := CASE WHEN is_done THEN 'timers 0, stored 3, runs 1, expired 0, replayed 4, plan done'
                                 ELSE 'timers 3, stored 0, runs 0, expired 5, replayed 0, plan running' END;
    seen text;
BEGIN
    FOR attempt IN 1..CASE WHEN is_done THEN 600 ELSE 1 END LOOP
        seen := format('timers %s, stored %s, runs %s, expired %s, replayed %s, plan %s',
                       (SELECT count(*) FROM queen.timer WHERE cron IS NULL), (SELECT count(*) FROM queen.messages('timers')),
                       (SELECT count(*) FROM queen.messages('schedule')), (SELECT count(*) FROM queen.messages('expired')),
                       (SELECT count(*) - 4 FROM queen.messages('failed')), (SELECT state FROM queen.replay_plans));
        EXIT WHEN seen = wanted;
        PERFORM pg_sleep(0.1);
    END LOOP;
    ASSERT seen = wanted, format('found "%s" instead of "%s"', seen, wanted);
    ASSERT NOT EXISTS (SELECT FROM queen.verify()), 'queen.verify() finds damage';
END
$$;
