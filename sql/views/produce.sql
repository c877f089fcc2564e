-- Scheduled messages and schedules.

CREATE VIEW queen.timers WITH (security_barrier) AS
SELECT t.queue,
       t.timer_key,
       t.partition,
       greatest(t.deliver_at, t.updated_at) AS deliver_at,
       t.message_id,
       coalesce(t.transaction_id, t.message_id::text) AS transaction_id,
       t.last_error,
       t.created_at,
       t.updated_at
  FROM queen.timer t
 WHERE t.tenant = (SELECT queen.current_tenant()) AND t.cron IS NULL;
COMMENT ON VIEW queen.timers IS 'Messages of the current tenant that are scheduled for later. The function timer returns their payload.';
COMMENT ON COLUMN queen.timers.queue IS 'Queue name. The queue may not exist yet.';
COMMENT ON COLUMN queen.timers.timer_key IS 'Key to cancel or replace the message. The message id if the producer has chosen no key.';
COMMENT ON COLUMN queen.timers.partition IS 'Partition name.';
COMMENT ON COLUMN queen.timers.deliver_at IS 'When the message will be stored in its queue. If this time has passed, see last_error.';
COMMENT ON COLUMN queen.timers.message_id IS 'Id that the message will have (UUIDv7).';
COMMENT ON COLUMN queen.timers.transaction_id IS 'Transaction id that the message will have.';
COMMENT ON COLUMN queen.timers.last_error IS 'Why the last attempt to store the message failed. queen tries again every few seconds. NULL if no attempt has failed.';
COMMENT ON COLUMN queen.timers.created_at IS 'When a message was first scheduled with this key.';
COMMENT ON COLUMN queen.timers.updated_at IS 'When the message was last replaced.';
GRANT SELECT ON queen.timers TO queen_viewer, queen_sidecar;

-- Inherits: timers since 0.2.0
CREATE VIEW queen.schedules WITH (security_barrier) AS
SELECT t.queue,
       substr(t.timer_key, 2) AS name,
       t.cron,
       t.time_zone,
       t.partition,
       CASE WHEN NOT t.is_encrypted THEN left(jsonb_path_query_first(t.payload::jsonb, 'strict $.job_type ? (@.type() == "string")',
                                                                     silent => true) #>> '{}', 200) END AS job_type,
       t.next_run_at,
       t.last_run_at,
       t.last_message_id,
       t.runs_left,
       t.last_error,
       t.created_at,
       t.updated_at,
       coalesce(t.headers::jsonb ->> 'x-skip-if-unfinished' = 'true', false) AS skips_if_unfinished,
       (queen.run_state(t.queue, newest.id)).state AS last_state,
       (queen.run_state(t.queue, newest.id)).outcome AS last_outcome,
       (SELECT r.run_at
          FROM (SELECT * FROM queen.schedule_run r WHERE (r.tenant, r.queue, r.name) = (t.tenant, t.queue, substr(t.timer_key, 2))
                 ORDER BY r.run_at DESC OFFSET 0) r
         WHERE (queen.run_state(r.queue, r.message_id)).outcome = 'completed' ORDER BY r.run_at DESC LIMIT 1) AS last_completed_run_at,
       coalesce(t.skipped_runs, 0) AS skipped_runs,
       t.producer AS declared_by,
       (SELECT CASE WHEN (queen.run_state(r.queue, r.message_id)).outcome IN ('dead', 'expired') THEN r.message_id END
          FROM (SELECT * FROM queen.schedule_run r WHERE (r.tenant, r.queue, r.name) = (t.tenant, t.queue, substr(t.timer_key, 2))
                 ORDER BY r.run_at DESC OFFSET 0) r
         WHERE (queen.run_state(r.queue, r.message_id)).state = 'ended' ORDER BY r.run_at DESC LIMIT 1) AS failed_message_id
  -- OFFSET 0 and the range, which counts as narrow without statistics, keep the planner from reading all timers.
  FROM (SELECT * FROM queen.timer t WHERE t.cron IS NOT NULL AND t.next_run_at BETWEEN '-infinity' AND 'infinity' OFFSET 0) t
 CROSS JOIN LATERAL (
       SELECT coalesce((SELECT r.message_id FROM queen.schedule_run r
                         WHERE (r.tenant, r.queue, r.name) = (t.tenant, t.queue, substr(t.timer_key, 2))
                         ORDER BY r.run_at DESC LIMIT 1), t.last_message_id)) newest(id)
 WHERE t.tenant = (SELECT queen.current_tenant()) AND t.runs_left IS DISTINCT FROM 0;
COMMENT ON VIEW queen.schedules IS 'Schedules of the current tenant, with their last and next run, but without payloads.';
COMMENT ON COLUMN queen.schedules.queue IS 'Queue name. The queue may not exist yet.';
COMMENT ON COLUMN queen.schedules.name IS 'Name of the schedule in its queue.';
COMMENT ON COLUMN queen.schedules.cron IS 'The cron expression, without the time zone.';
COMMENT ON COLUMN queen.schedules.time_zone IS 'Time zone of the expression.';
COMMENT ON COLUMN queen.schedules.partition IS 'Partition name.';
COMMENT ON COLUMN queen.schedules.job_type IS 'The text in the field job_type of the payload. NULL if there is none, or the payload is encrypted.';
COMMENT ON COLUMN queen.schedules.next_run_at IS 'When the next message will be stored. If this time has passed, see last_error.';
COMMENT ON COLUMN queen.schedules.last_run_at IS 'When the last message was stored, or a time was skipped. NULL before the first run.';
COMMENT ON COLUMN queen.schedules.last_message_id IS 'Id of that message, for job_result.';
COMMENT ON COLUMN queen.schedules.runs_left IS 'After how many runs the schedule ends, unless it is declared again. NULL means never.';
COMMENT ON COLUMN queen.schedules.last_error IS 'Why the due run is not stored yet. queen tries again every few seconds. NULL if no attempt has failed.';
COMMENT ON COLUMN queen.schedules.created_at IS 'When the schedule was created.';
COMMENT ON COLUMN queen.schedules.updated_at IS 'When its expression or message last changed.';
COMMENT ON COLUMN queen.schedules.skips_if_unfinished IS 'Whether it skips a time while its last run waits or runs.';
COMMENT ON COLUMN queen.schedules.last_state IS 'State of the newest row in queen.schedule_runs. NULL before the first run.';
COMMENT ON COLUMN queen.schedules.last_outcome IS 'Its outcome, once it has ended.';
COMMENT ON COLUMN queen.schedules.last_completed_run_at IS 'When the last run was pushed that has been completed.';
COMMENT ON COLUMN queen.schedules.skipped_runs IS 'How many times it has skipped.';
COMMENT ON COLUMN queen.schedules.declared_by IS 'The queen.actor of its last change, if that was set. Its runs have this producer.';
COMMENT ON COLUMN queen.schedules.failed_message_id IS 'The newest run that has ended, if it has died or expired. It stays while later runs wait or run.';
GRANT SELECT ON queen.schedules TO queen_viewer, queen_sidecar;

-- Inherits: schedules since 0.3.0
CREATE VIEW queen.schedule_runs WITH (security_barrier) AS
SELECT r.queue,
       r.name,
       r.run_at,
       r.message_id,
       (queen.run_state(r.queue, r.message_id)).state,
       (queen.run_state(r.queue, r.message_id)).outcome,
       NOT EXISTS (SELECT FROM queen.timer t
                    WHERE (t.tenant, t.queue, t.timer_key) = (r.tenant, r.queue, chr(10) || r.name)
                      AND t.runs_left IS DISTINCT FROM 0 OFFSET 0) AS schedule_has_ended
  FROM queen.schedule_run r
 WHERE r.tenant = (SELECT queen.current_tenant());
COMMENT ON VIEW queen.schedule_runs IS 'The last ten runs of each schedule and its last completed one, with their outcomes.';
COMMENT ON COLUMN queen.schedule_runs.queue IS 'Queue name.';
COMMENT ON COLUMN queen.schedule_runs.name IS 'Name of the schedule in its queue.';
COMMENT ON COLUMN queen.schedule_runs.run_at IS 'When the run was pushed, by the schedule or by run_schedule.';
COMMENT ON COLUMN queen.schedule_runs.message_id IS 'Id of its message.';
COMMENT ON COLUMN queen.schedule_runs.state IS 'waiting, running, ended or unknown, for all groups that read it. A dead letter that was replayed has the state of its replay.';
COMMENT ON COLUMN queen.schedule_runs.outcome IS 'As in job_result; the worst of its groups. It outlives retention.';
COMMENT ON COLUMN queen.schedule_runs.schedule_has_ended IS 'Whether the schedule was removed, or has had its last run. Its runs then stay until they are 30 days old.';
GRANT SELECT ON queen.schedule_runs TO queen_viewer, queen_sidecar;
