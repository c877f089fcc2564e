-- What workers and subscribers have reported.

CREATE VIEW queen.workers WITH (security_barrier) AS
SELECT DISTINCT ON (w.name, w.consumer_group)
       w.name,
       w.consumer_group,
       string_to_array(w.queues, chr(10)) AS queues,
       w.library,
       w.concurrency,
       w.running,
       w.started_at,
       w.seen_at AS last_seen_at,
       CASE WHEN w.is_stopped THEN 'stopped'
            WHEN w.seen_at > clock_timestamp() - interval '30 seconds' THEN 'alive' ELSE 'silent' END AS state,
       w.stuck,
       w.stall_reason,
       w.stuck_since
  FROM queen.worker_report w
 WHERE w.tenant = (SELECT queen.current_tenant()) AND w.seen_at > (SELECT clock_timestamp() - interval '1 hour')
 ORDER BY w.name, w.consumer_group, w.seen_at DESC;
COMMENT ON VIEW queen.workers IS 'Workers of the current tenant that have called report_worker in the last hour. Other consumers are not listed.';
COMMENT ON COLUMN queen.workers.name IS 'Name of the worker. The libraries use its host and process id.';
COMMENT ON COLUMN queen.workers.consumer_group IS 'Its consumer group.';
COMMENT ON COLUMN queen.workers.queues IS 'The queues that it reads.';
COMMENT ON COLUMN queen.workers.library IS 'Name and version of its library, or NULL.';
COMMENT ON COLUMN queen.workers.concurrency IS 'How many jobs it can run concurrently, or NULL.';
COMMENT ON COLUMN queen.workers.running IS 'Number of its leases at its last report.';
COMMENT ON COLUMN queen.workers.started_at IS 'Since when it has reported without a stop or a silence.';
COMMENT ON COLUMN queen.workers.last_seen_at IS 'When it last reported.';
COMMENT ON COLUMN queen.workers.state IS 'alive; silent, if it has not reported for 30 seconds; or stopped, if it has said so.';
COMMENT ON COLUMN queen.workers.stuck IS 'How many of its worker slots are held by functions that go on after their time limit, their cancellation or the loss of their lease. If these are all, status does not count the worker.';
COMMENT ON COLUMN queen.workers.stall_reason IS 'Why it makes no progress, and what helps, in its own words. NULL if it has reported no stall.';
COMMENT ON COLUMN queen.workers.stuck_since IS 'Since when each of its reports has had a stuck worker slot or a stall, or NULL.';
GRANT SELECT ON queen.workers TO queen_viewer, queen_sidecar;
