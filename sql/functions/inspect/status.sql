-- Returns current problems (failing jobs, dead letters, groups that are paused or behind), and how far each group is.
--
-- Problems are sorted by severity (critical, warning, info), and then by harm: the number of messages that would be affected
-- in an hour, if the problem grew as it has. harm is null for the first four kinds, which are critical and come first, and
-- 0 if no work is held up. The severity is warning unless the list names another; info needs no action.
-- queen.problems returns the same as rows.
--
-- The kinds of problems under attention are:
-- - held_back: background work waits for a restore, or this is a logical subscriber; text has cause and remedy.
-- - no_worker_slot: no background worker can start, because all max_worker_processes are in use, or the database
--   is a template.
-- - invalid_keys: the encryption keys cannot be used, or messages wait for one that is missing; text has the cause.
-- - shard_unreachable: a router cannot reach the shard with the number `shard`; the rest of the result leaves it out.
-- - retention_behind: a round of housekeeping that was due more than 5 minutes ago has begun, but not ended; since is
--   when it was due.
-- - retention_held: a group keeps at least 10,000 messages that are older than completedRetentionSeconds, because it has
--   not settled them or an earlier one. Also partition and offset of such a message. Each such group is listed, also one that
--   has only waited for the queue, or popped its namespace. cause is blocked if a dead letter blocks that key.
-- - disk_low: less than queen.low_disk_percent of the disk is free (see queen.disk_space); critical below a third of that.
--   Also freeBytes and totalBytes. text names the tenant's three longest queues, and the
--   groups that keep their messages; queue and count are those of the longest.
-- - partitions_held: at least 1,000 empty partitions stay, because a group pops them by name, and another reads them too.
-- - dated_ahead (info): partitions whose messages are dated in the future, because the clock was set back. partition
--   names the one that is furthest ahead, and endsAt says when the clock catches up with it.
-- - commits_queue_up (info): for at least 10 seconds, pushes have kept waiting for each other's commits in a partition
--   without overlap. Also partition; count is the number of waits, and text has the remedy.
-- - outside_namespace: a group reads the namespace that the queue's name suggests, but the queue has none; text has the remedy.
-- - deleted_unread: within the last day, retention has deleted messages that a group had not settled.
-- - undecrypted (critical): within the last day, a group has got messages whose key is not configured.
-- - abandoned_wait: a consumer has waited for a group, but none has done so for a day, and the group has never popped.
-- - dead_letters: pending and approved dead letters with the same failure; also fingerprint, class, code, job,
--   perMinute (new ones, over the last ten minutes), owner and runbook. text is the error, with # for numbers that differ.
--   Critical from 100, from one a minute, or for the class policy. planId names a running replay that has the oldest or the
--   newest of them; if it has both, and at least as many messages left, the severity is info.
-- - keys_blocked: dead letters block `count` keys of a group (see queen.blocked_keys), and `waiting` messages wait behind
--   them; text has the remedy. Critical from 100 keys, or after an hour. partition and partitionId name the key in which most wait.
-- - failing: at least 10 messages of a group have failed and will be retried; critical from 100. text is the commonest
--   error among 200 of them; also job.
-- - schedule_failed (critical): the last ended run of the schedule `name` has the outcome dead or expired; also messageId and
--   lastCompletedAt.
-- - stalled: a row of queen.stalls; also what, cause, name, flowId and messageId. count is the number of open jobs.
-- - worker_stuck: the worker `name` has reported why it makes no progress, or for 15 seconds that `count` of its worker slots are
--   held by handlers whose attempts have ended; text has cause and remedy. queue is null if it reads several.
-- - blocking_transaction: a row of queen.blocking_transactions, critical after 5 minutes; also pid and statement.
-- - unsealed_flow: flows that have been open for a day, so that their last job cannot start; flowId and name are those of the
--   queue's oldest.
-- - discard_approval: a request to discard dead letters that another person than `by` must approve; also requestId and
--   expiresAt.
-- - paused: a paused consumer group; also `by`.
-- - approval: a replay plan that another person than `by` must approve; also planId and expiresAt.
-- - canary_done: a replay plan that has replayed its canary, and that a person must continue; also planId, `by` and
--   expiresAt.
-- - redelivered (critical): messages that were delivered 5 times without an answer. In an
--   ordered partition, a retry without a pause counts too. Also partitionId, offset and deliveries of the worst one;
--   text has the remedy. Only the 50 groups that are furthest behind are searched, and in each the first 200 leases,
--   retries or partitions.
-- - behind: a consumer group for which a message has been due for more than 5 minutes, and is not taken; count is the
--   number of due messages. Also reason, as in groups. Messages that run, or rest before a retry, do not count.
--   With no_worker, it appears after one minute, and is critical. With rate_limit, it is info, and endsAt says when the
--   limit lets the last of them through. Otherwise it is critical from 1000 messages, or after an hour.
--   In a queue with several keys, lateKeys of `keys` have a message that is unsettled after 5 minutes, and partition and
--   partitionId name the one in which most wait. keysText can say that in a sentence, which is then also the text.
--   fewKeysLate says that the other keys flow, which makes it only a warning.
--   With the reasons slow and retry_pause, text says all this.
-- - no_reader: a queue with messages for more than 5 minutes that no consumer group reads, unless it is the target
--   of a deadLetterTo.
-- - no_retention: a queue that keeps at least 100,000 messages for ever, although all its groups have processed them;
--   text has the remedy.
-- - unprotected: a queue whose newest dead letters are less protected than its option deadLetterPayload demands.
-- - lost_hints: maintenance has found due messages that were hidden from pops; count says how often.
-- - similar_names: queues, or groups of one queue, whose names differ only in spaces, invisible characters or Unicode
--   form. queue and group name an unusual one. A router compares only names on the same shard.
-- - added_column: a column that an administrator has added to a table of queen; text has the remedy.
--
-- Arguments:
--   max_groups  Return at most this many consumer groups. NULL returns all.
-- Result: {"at", "totals", "attention", "groups", "more"}.
--         - totals: {"queues", "waiting", "inProgress", "deadLetters", "stored", "settled"}. The counts of messages are
--           those of the slowest consumer group in each partition. stored and settled count all messages since the
--           queues were created, so the differences between two calls are the messages that were pushed and
--           processed in between.
--         - attention: a list of {"kind", "severity", "harm", "queue", "group", "count", "since", "text", ...} with at most 10 items of
--           each kind, but up to 50 plans and 50 requests.
--         - groups: {"queue", "group", "waiting", "inProgress", "behindSeconds", "stored", "settled", "paused", "due",
--           "dueSeconds", "reason", "workers"}, first the paused groups, and then those whose messages have been due
--           longest. behindSeconds is the age of the oldest message that the group has not processed. due counts the waiting
--           messages that do not rest before a retry, and dueSeconds is how long the first has been due. workers counts the
--           living rows of queen.workers. group is null for a queue with messages that no group reads; such a target of a
--           deadLetterTo is left out.
--         - reason: why messages wait, or null. It is paused; retry_pause (all rest, or wait behind one that does);
--           rate_limit; concurrency_limit; no_worker (no lease, no open pop, and for 30 seconds no call of a consumer and
--           no report of a worker); or slow (none of these, and a message has been due for 5 seconds). A standby, or a
--           server that has not preloaded queen, never says no_worker.
--         - more: the number of groups that are not in the list.
-- Errors: None.
-- Example: SELECT a ->> 'kind' AS kind, a ->> 'queue' AS queue, a ->> 'count' AS count FROM json_array_elements(queen.status() -> 'attention') a;
-- Tables: Those of depths and dlq_failures; queen.replay_plan, queen.replay_item, queen.dlq_event, queen.ready,
--         queen.failed_attempt, queen.discard_request, and those of the views schedules, flows and workers (read).
-- Locks: The call never waits for a lock.
-- Read-only: yes
-- Router: all; queen_shards.all_shards()
CREATE FUNCTION queen.status(max_groups int DEFAULT 200)
    RETURNS json
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER COST 100000
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
DECLARE
    me     constant uuid := queen.current_tenant();
    now    constant timestamptz := clock_timestamp();
    severities constant text[] := '{critical, warning, info}';
    critical constant int := 1;
    warning  constant int := 2;
    info     constant int := 3;
    result json;
BEGIN
    WITH counted AS MATERIALIZED (
        SELECT d.*, count(d.consumer_group) OVER (PARTITION BY d.queue) AS groups FROM queen.depths_with_keys() d),
    -- Copies of dead letters that nobody reads are an archive, and no backlog.
    copies AS MATERIALIZED (
        SELECT CASE WHEN o.target LIKE '.%' THEN q.name || o.target ELSE o.target END AS queue
          FROM queen.queue q CROSS JOIN LATERAL (SELECT q.options::json ->> 'deadLetterTo') o(target)
         WHERE q.tenant = me AND o.target NOT IN ('', q.name)),
    depth AS MATERIALIZED (
        SELECT d.*, round(coalesce(extract(epoch FROM now - d.oldest_unsettled_at), 0), 1) AS behind,
               CASE WHEN d.consumer_group IS NULL THEN d.oldest_unsettled_at ELSE d.due_since END AS overdue_at,
               d.groups = 0 AND d.queue IN (SELECT c.queue FROM copies c) AS is_archive
          FROM counted d),
    place AS MATERIALIZED (
        SELECT d.queue, d.consumer_group, d.pending, d.processing, d.total_lag, d.settled, d.behind, d.overdue_at,
               coalesce(d.due, d.total_lag) AS due, round(greatest(extract(epoch FROM now - d.overdue_at), 0), 1) AS overdue,
               d.reason, coalesce(d.workers, 0) AS workers, d.failing, d.failing_since,
               d.partitions, d.late_keys, d.unserved_keys, d.few_keys_late, d.only_warns, d.worst_late_pid,
               s.paused_at, s.pause_reason, s.gid, s.registered,
               CASE WHEN s.options IS NULL THEN q.options
                    ELSE (SELECT o.options::text FROM queen.group_option o WHERE o.gid = s.gid) END AS options,
               row_number() OVER (ORDER BY s.paused_at IS NULL, round(greatest(extract(epoch FROM now - d.overdue_at), 0), 1) DESC,
                                           d.behind DESC, d.total_lag DESC, d.queue, d.consumer_group) AS rank
          FROM depth d
          LEFT JOIN queen.queue q ON q.tenant = me AND q.name = d.queue AND d.consumer_group IS NOT NULL
          LEFT JOIN queen.subscription s ON s.qid = q.qid AND s.name = d.consumer_group
         WHERE d.consumer_group IS NOT NULL OR d.groups = 0 AND d.messages > 0 AND NOT d.is_archive),
    -- A young problem counts as ten minutes old, so that a single burst is not taken for steep growth.
    late AS (
        SELECT g.*, g.due * (1 + 3600 / greatest(g.overdue, 600)) AS harm,
               CASE WHEN g.reason = 'rate_limit' THEN info
                    WHEN g.only_warns THEN warning
                    WHEN g.reason = 'no_worker' OR g.gid IS NOT NULL AND (g.due >= 1000 OR g.overdue > 3600) THEN critical
                    ELSE warning END AS severity
          FROM place g WHERE g.paused_at IS NULL AND g.overdue > CASE g.reason WHEN 'no_worker' THEN 60 ELSE 300 END),
    failure AS MATERIALIZED (
        SELECT f.*, r.recent, f.pending + f.approved + 6 * r.recent AS harm,
               CASE WHEN f.pending + f.approved >= 100 OR r.recent >= 10 OR f.failure_class = 'policy' THEN critical ELSE warning END AS severity
          FROM queen.dlq_failures(max_rows => 50) f CROSS JOIN LATERAL (SELECT sum(n) FROM unnest(f.last_hour[51:60]) n) r(recent)
         ORDER BY severity, harm DESC, f.page_cursor LIMIT 10),
    plan AS MATERIALIZED (
        SELECT * FROM queen.replay_plan p
         WHERE p.tenant = me AND p.state IN ('planned', 'canary_done') AND p.expires_at > now
         ORDER BY p.planned_at DESC LIMIT 50),
    missed AS MATERIALIZED (
        SELECT q.name AS queue, s.name AS consumer_group, m.cause, sum(m.messages) AS messages, min(m.at) AS since
          FROM queen.missed_count m JOIN queen.subscription s USING (gid) JOIN queen.queue q USING (qid)
         WHERE q.tenant = me AND m.at > now - interval '24 hours' GROUP BY 1, 2, 3),
    -- A group keeps the messages that it has not settled, also before retention has found them old.
    longest AS (
        SELECT d.queue, d.messages, nullif(array_to_string(ARRAY(
                   SELECT k.name
                     FROM (SELECT h."group", h.messages
                             FROM queen.maintenance m, jsonb_to_recordset(m.held) h(queue text, "group" text, messages bigint)
                            WHERE h.queue = d.queue
                            UNION ALL
                           SELECT g.consumer_group, g.total_lag FROM place g
                            WHERE g.queue = d.queue AND g.gid IS NOT NULL AND g.total_lag > d.messages / 10) k(name, messages)
                    GROUP BY k.name ORDER BY max(k.messages) DESC, k.name LIMIT 5), ', '), '') AS holders
          FROM (SELECT w.queue, w.messages FROM depth w WHERE w.consumer_group IS NULL AND w.messages > 0
                 ORDER BY w.messages DESC, w.queue LIMIT 3) d),
    -- Messages with the number of their deliveries that have ended without an answer. A limit that the planner cannot see
    -- makes it prefer the index to a table of empty pages.
    unanswered AS MATERIALIZED (
        SELECT g.queue, g.consumer_group, g.rank, nullif(g.options::json ->> 'maxDeliveries', '0') AS most, m.*
          FROM (SELECT * FROM place w WHERE w.gid IS NOT NULL AND w.paused_at IS NULL AND w.total_lag > 0
                 ORDER BY w.behind DESC, w.rank LIMIT 50) g
         CROSS JOIN LATERAL (
               (SELECT d.pid, d.first_offset, d.last_offset - d.first_offset + 1 AS messages,
                       d.attempts - d.failures - (d.lease_id IS NOT NULL AND d.due_at > now)::int AS deliveries
                  FROM queen.delivery d WHERE d.gid = g.gid ORDER BY d.pid, d.due_at LIMIT (SELECT 200))
                UNION ALL
               -- Bytes 8 to 11 of `deliveries` count the first unsettled message, little-endian.
               SELECT c.pid, coalesce(c.replay_at, c.passed + 1), 1,
                      (SELECT sum(get_byte(c.deliveries, 8 + n) << 8 * n)::int FROM unnest('{0,1,2,3}'::int[]) n)
                          - c.retries - coalesce(c.expires_at > now, false)::int
                 FROM ((SELECT r.pid FROM queen.ready r WHERE r.gid = g.gid ORDER BY r.due_at LIMIT (SELECT 200))
                        UNION
                       (SELECT w.pid FROM queen.cursor w WHERE w.gid = g.gid AND NOT g.registered ORDER BY w.pid LIMIT 200)) h
                CROSS JOIN LATERAL (SELECT * FROM queen.stored_position w WHERE w.pid = h.pid AND w.gid = g.gid OFFSET 0) c
                WHERE length(c.deliveries) >= 12 AND coalesce(c.replay_at, c.passed + 1) >= c.log_start
                  AND coalesce(c.not_before <= now, true)) m
         WHERE m.deliveries >= 5),
    item(severity, harm, urgency, since, item) AS (
        SELECT critical, NULL::numeric, 0, NULL::timestamptz, json_build_object('kind', b.kind, 'text', b.problem) FROM queen.background_problems() b
         UNION ALL
        SELECT critical, NULL, 0, NULL::timestamptz, json_build_object('kind', k.kind, 'text', k.problem) FROM queen.key_problems() k
         UNION ALL
        (SELECT CASE WHEN w.cannot_work OR queen.defaults() #> '{worker, stuckSlotsWarn}' = 'true' THEN warning ELSE info END,
                w.stuck::bigint + w.running * w.cannot_work::int, 3, w.stuck_since, json_build_object(
                    'kind', 'worker_stuck', 'name', w.name, 'queue', CASE WHEN cardinality(w.queues) = 1 THEN w.queues[1] END,
                    'group', w.consumer_group, 'count', w.stuck, 'since', w.stuck_since,
                    'text', coalesce('Worker ' || w.name || ' is stalled: ' || w.stall_reason,
                                     format('In worker %s, %s handler(s) go on after their timeout, their cancellation or the loss of '
                                            'their lease. Each holds a worker slot, and may hold back its ordered key. Restart the '
                                            'worker, and give the calls of those handlers timeouts of their own.', w.name, w.stuck)))
           FROM (SELECT v.*, (v.stall_reason IS NOT NULL OR v.stuck >= v.concurrency) IS TRUE AS cannot_work FROM queen.workers v) w
          WHERE w.state = 'alive' AND (w.stall_reason IS NOT NULL OR w.last_seen_at >= w.stuck_since + interval '15 seconds')
          ORDER BY w.cannot_work DESC, w.stuck DESC, w.name LIMIT 10)
         UNION ALL
        (SELECT info, 0, 6, c.since, json_build_object(
                    'kind', 'commits_queue_up', 'queue', c.queue, 'partition', c.partition, 'count', c.waits, 'since', c.since,
                    'text', format('Pushes to partition %s of queue %s keep waiting for each other, because it makes one commit '
                                   'at a time. With the option overlappingPushes, they commit together and keep their order, but a '
                                   'failed one can leave its offset unused: SELECT queen.configure(%L, %L);',
                                   c.partition, c.queue, c.queue, '{"overlappingPushes": "all"}'))
           FROM queen.queued_commits() c ORDER BY c.waits DESC LIMIT 10)
         UNION ALL
        (SELECT warning, 0, 7, NULL, json_build_object(
                    'kind', 'outside_namespace', 'queue', q.name, 'group', min(p.consumer_group),
                    'text', format('Group %s reads the namespace %s, but misses queue %s, which has none. To add it, run: '
                                   'SELECT queen.configure(%L, %L);', min(p.consumer_group), p.namespace, q.name, q.name,
                                   json_build_object('namespace', p.namespace, 'task', coalesce(nullif(o.task, ''), split_part(q.name, '.', 2)))))
           FROM queen.first_poll p
           JOIN queen.queue q ON q.tenant = me AND split_part(q.name, '.', 1) = p.namespace AND q.name <> p.namespace
          CROSS JOIN LATERAL json_to_record(q.options::json) o(namespace text, task text)
          WHERE p.tenant = me AND p.namespace <> '' AND o.namespace = '' AND coalesce(p.task = split_part(q.name, '.', 2), true)
            AND q.name NOT LIKE '%.dead' AND q.name NOT IN (SELECT c.queue FROM copies c)
            AND NOT EXISTS (SELECT FROM queen.subscription s WHERE s.qid = q.qid AND s.name = p.consumer_group)
            AND EXISTS (SELECT FROM string_to_table(coalesce(p.queue_names, '*'), chr(10)) n(pattern)
                         WHERE n.pattern = q.name OR (right(n.pattern, 1) = '*' AND starts_with(q.name, left(n.pattern, -1))))
          GROUP BY q.name, p.namespace, o.task ORDER BY q.name LIMIT 10)
         UNION ALL
        SELECT warning, 0, 6, m.next_at, json_build_object(
                   'kind', 'retention_behind', 'since', m.next_at,
                   'text', 'Retention is more than 5 minutes behind, so expired messages take up disk space. If your scheduler '
                           'calls queen.run_maintenance, call it more often, or with a larger max_ms.')
          FROM queen.maintenance m WHERE m.behind > interval '5 minutes'
         UNION ALL
        (SELECT warning, 0, 6, NULL::timestamptz, json_build_object(
                    'kind', 'retention_held', 'queue', h.queue, 'group', h."group", 'count', h.messages,
                    'partition', h.partition, 'offset', h."offset", 'cause', b.cause,
                    'text', format(CASE WHEN b.cause = 'blocked' THEN
                                   'Retention keeps %s old messages of queue %s, because a dead letter of group %s blocks the key '
                                   '%5$s. Replay, repair or discard that dead letter. The view queen.blocked_keys has its id.' ELSE
                                   'Retention keeps %s old messages of queue %s, because group %s has not settled offset %s of '
                                   'partition %s. %s If nobody uses the group%s, drop it: SELECT queen.drop_consumer_group(%s);' END,
                                   h.messages, h.queue, h."group", h."offset", h.partition,
                                   CASE WHEN s.registered THEN 'If that job rests before a retry, queen.run_now ends its pause.'
                                        WHEN NOT s.registered THEN 'It pops only the partitions that it names.'
                                        ELSE 'It has waited for the queue, or popped its namespace or task, but has never read it.' END,
                                   CASE WHEN s.gid IS NULL THEN ' in any queue' END,
                                   concat_ws(', ', quote_literal(h."group"), CASE WHEN s.gid IS NOT NULL THEN quote_literal(h.queue) END)))
           FROM queen.maintenance m, jsonb_to_recordset(m.held) h(queue text, "group" text, partition text, "offset" bigint, messages bigint)
           JOIN queen.queue q ON q.tenant = me AND q.name = h.queue
           LEFT JOIN queen.subscription s ON s.qid = q.qid AND s.name = h."group"
           LEFT JOIN LATERAL (
                SELECT 'blocked' FROM queen.partition p
                 CROSS JOIN LATERAL (SELECT w.blocked_by FROM queen.cursor w WHERE w.gid = s.gid AND w.pid = p.pid ORDER BY w.seq DESC LIMIT 1) c
                 WHERE p.qid = q.qid AND p.name = h.partition
                   AND EXISTS (SELECT FROM queen.blocking_dead_letter d WHERE d.id = c.blocked_by OFFSET 0) OFFSET 0) b(cause) ON true
          WHERE h.messages >= 10000 ORDER BY h.messages DESC LIMIT 10)
         UNION ALL
        SELECT array_position(severities, d.severity), 0, 0, NULL::timestamptz, json_build_object(
                   'kind', 'disk_low', 'freeBytes', d.free_bytes, 'totalBytes', d.total_bytes,
                   'queue', (SELECT l.queue FROM longest l ORDER BY l.messages DESC, l.queue LIMIT 1),
                   'count', (SELECT coalesce(max(l.messages), 0) FROM longest l),
                   'text', format('Only %s of %s are free on the disk. When it is full, all writes fail. Add space, shorten '
                                  'retention, or drop unused groups.%s', pg_size_pretty(d.free_bytes), pg_size_pretty(d.total_bytes),
                                  (SELECT ' The longest queues: ' || string_agg(format('%s (%s messages%s)', l.queue, l.messages,
                                              ', kept for ' || l.holders), '; ' ORDER BY l.messages DESC, l.queue) || '.' FROM longest l)))
          FROM queen.disk_space() d WHERE d.severity IS NOT NULL
         UNION ALL
        (SELECT warning, 0, 6, NULL::timestamptz, json_build_object(
                    'kind', 'partitions_held', 'queue', h.queue, 'group', h."group", 'count', h.partitions,
                    'text', format('Retention keeps %s empty partitions of queue %s, because group %s pops them by name, and could '
                                   'otherwise miss messages that another group has settled. Give it a queue of its own, or drop a group that nobody uses.',
                                   h.partitions, h.queue, h."group"))
           FROM queen.maintenance m, jsonb_to_recordset(m.held_partitions) h(queue text, "group" text, partitions bigint)
          WHERE h.partitions >= 1000 ORDER BY h.partitions DESC LIMIT 10)
         UNION ALL
        (SELECT info, 0, 10, NULL::timestamptz, json_build_object(
                    'kind', 'dated_ahead', 'queue', q.name, 'count', count(*), 'endsAt', max(e.last_write_at),
                    'partition', (array_agg(e.name ORDER BY e.last_write_at DESC))[1],
                    'text', 'The clock was set back, so these partitions date their messages in the future. Deliveries and '
                            'retention go on, but a seek or a search by time uses those dates.')
           FROM (WITH RECURSIVE ahead(pid) AS (
                     SELECT min(pid) FROM queen.stored_time UNION ALL
                     SELECT (SELECT min(t.pid) FROM queen.stored_time t WHERE t.pid > a.pid) FROM ahead a WHERE a.pid IS NOT NULL)
                 TABLE ahead) a
          CROSS JOIN LATERAL (SELECT * FROM queen.partition_extent w WHERE w.pid = a.pid OFFSET 0) e
           JOIN queen.queue q ON q.qid = e.qid AND q.tenant = me
          WHERE e.last_write_at > now GROUP BY q.name ORDER BY count(*) DESC, q.name LIMIT 10)
         UNION ALL
        (SELECT warning, m.messages, 2, m.since, json_build_object(
                    'kind', m.cause, 'queue', m.queue, 'group', m.consumer_group, 'count', m.messages, 'since', m.since,
                    'text', format('Retention has deleted %s message(s) of queue %s before group %s had settled them. Raise '
                                   'retentionSeconds or maxWaitTimeSeconds, or use completedRetentionSeconds, which waits for the groups.',
                                   m.messages, m.queue, m.consumer_group))
           FROM missed m WHERE m.cause = 'deleted_unread' ORDER BY m.messages DESC, m.queue, m.consumer_group LIMIT 10)
         UNION ALL
        (SELECT critical, m.messages, 2, m.since, json_build_object(
                    'kind', m.cause, 'queue', m.queue, 'group', m.consumer_group, 'count', m.messages, 'since', m.since,
                    'text', format('Group %s has got %s message(s) of queue %s still encrypted, because their key is not configured. '
                                   'Add the key, and move the group back with queen.seek before retention deletes them. '
                                   'It then also gets the other messages since that time again; queen.seek_preview counts them.',
                                   m.consumer_group, m.messages, m.queue))
           FROM missed m WHERE m.cause = 'undecrypted' ORDER BY m.messages DESC, m.queue, m.consumer_group LIMIT 10)
         UNION ALL
        (SELECT warning, 0, 10, min(w.at), json_build_object(
                    'kind', 'abandoned_wait', 'queue', w.queue, 'group', w.consumer_group, 'since', min(w.at),
                    'text', format('A consumer has waited for group %s of queue %s, which has never popped. If the name was a '
                                   'mistake, call queen.drop_consumer_group.', w.consumer_group, w.queue))
           FROM queen.first_wait w WHERE w.tenant = me AND isfinite(w.at)
          GROUP BY w.queue, w.consumer_group HAVING max(w.at) < now - interval '25 hours' ORDER BY min(w.at) LIMIT 10)
         UNION ALL
        SELECT warning, 0, 10, NULL::timestamptz, json_build_object(
                   'kind', 'lost_hints', 'count', m.lost_hints,
                   'text', 'Housekeeping has replaced lost delivery hints, which had delayed messages. The log of PostgreSQL names the queues.')
          FROM queen.maintenance m WHERE m.lost_hints > 0
         UNION ALL
        SELECT CASE WHEN replay.has_all THEN info ELSE f.severity END, f.harm, 1, f.first_failed_at, json_build_object(
                   'kind', 'dead_letters', 'queue', f.queue, 'group', f.consumer_group, 'count', f.pending + f.approved,
                   'since', f.first_failed_at,
                   'perMinute', round(f.recent / 10, 1), 'planId', replay.plan_id,
                   'fingerprint', f.fingerprint, 'class', f.failure_class, 'code', f.error_code, 'job', f.job,
                   'text', queen.common_error(left(f.error, 200) || oldest.errors), 'owner', f.owner, 'runbook', f.runbook)
          FROM failure f
         CROSS JOIN LATERAL (
               SELECT array_agg(o.error) AS errors, (array_agg(o.id ORDER BY o.failed_at))[1] AS id
                 FROM unnest('{pending, approved}'::text[]) s(status)
                CROSS JOIN LATERAL (SELECT r.id, r.failed_at, left(r.error, 200) AS error FROM queen.dead_letter_record r
                                     WHERE r.kind = (SELECT n.kind FROM queen.dead_letter_record n WHERE n.id = f.newest_id)
                                       AND r.status = s.status ORDER BY r.failed_at, r.id LIMIT 10) o) oldest
          -- Two dead letters stand for all, because a plan can have a million.
          LEFT JOIN LATERAL (
               SELECT p.plan_id, count(*) = 2 AND p.planned - p.next_n >= f.pending + f.approved AS has_all
                 FROM unnest(ARRAY[oldest.id, f.newest_id]) e(id)
                CROSS JOIN LATERAL (SELECT i.plan_id FROM queen.replay_item i WHERE i.dlq_id = e.id AND i.state = 'planned' OFFSET 0) i
                 JOIN queen.replay_plan p ON p.plan_id = i.plan_id AND p.state = 'running'
                GROUP BY p.plan_id ORDER BY has_all DESC LIMIT 1) replay ON true
         UNION ALL
        (SELECT CASE WHEN b.keys >= 100 OR b.blocked_since < now - interval '1 hour' THEN critical ELSE warning END,
                (b.keys + b.waiting) * (1 + 3600 / greatest(extract(epoch FROM now - b.blocked_since), 600)), 0, b.blocked_since, json_build_object(
                    'kind', 'keys_blocked', 'queue', b.queue, 'group', b.consumer_group, 'count', b.keys, 'waiting', b.waiting,
                    'since', b.blocked_since, 'partition', p.name, 'partitionId', p.partition_id,
                    'text', format('Dead letters block %s key(s) of group %s, and %s event(s) wait behind them%s. The view queen.blocked_keys '
                                   'lists them. Fix the cause, and free them with queen dlq replay --blocking, or repair or '
                                   'discard each dead letter.', b.keys, b.consumer_group, b.waiting,
                                   CASE WHEN b.waiting > 0 THEN '; most in ' || p.name END))
           FROM (SELECT d.queue, d.consumer_group, d.blocked_keys AS keys, d.blocked_waiting AS waiting, d.blocked_since, d.worst_blocked_pid
                   FROM depth d WHERE d.blocked_keys > 0) b
           LEFT JOIN LATERAL (SELECT w.name, w.partition_id FROM queen.partition w WHERE w.pid = b.worst_blocked_pid OFFSET 0) p ON true
          ORDER BY 1, 2 DESC, b.queue, b.consumer_group LIMIT 10)
         UNION ALL
        SELECT CASE WHEN g.failing >= 100 THEN critical ELSE warning END,
               g.failing * (1 + 3600 / greatest(extract(epoch FROM now - g.failing_since), 600)), 1, g.failing_since, json_build_object(
                   'kind', 'failing', 'queue', g.queue, 'group', g.consumer_group, 'count', g.failing, 'since', g.failing_since,
                   'text', f.error, 'job', f.job)
          FROM (SELECT * FROM place w WHERE w.failing >= 10 ORDER BY w.failing DESC, w.rank LIMIT 10) g
          LEFT JOIN LATERAL queen.commonest_failure(g.gid) f ON true
         UNION ALL
        (SELECT critical, 1, 5, r.run_at, json_build_object(
                    'kind', 'schedule_failed', 'queue', s.queue, 'name', s.name, 'since', r.run_at, 'outcome', r.outcome,
                    'messageId', r.message_id, 'lastCompletedAt', s.last_completed_run_at,
                    'text', format('The last run of schedule %s has %s.', s.name, CASE r.outcome WHEN 'dead' THEN 'died' ELSE 'expired' END))
           FROM (SELECT f.queue, f.name, f.failed_message_id, f.last_completed_run_at
                   FROM queen.schedules f WHERE f.failed_message_id IS NOT NULL OFFSET 0) s,
                LATERAL (SELECT n.run_at, n.message_id, (queen.run_state(n.queue, n.message_id)).outcome FROM queen.schedule_run n
                          WHERE (n.tenant, n.queue, n.name, n.message_id) = (me, s.queue, s.name, s.failed_message_id) LIMIT 1) r
          ORDER BY r.run_at DESC LIMIT 10)
         UNION ALL
        (SELECT warning, n.open, 2, s.since, json_build_object(
                    'kind', 'stalled', 'what', s.what, 'cause', s.cause, 'queue', s.queue, 'group', s.consumer_group, 'count', n.open,
                    'since', s.since, 'name', s.name, 'flowId', s.flow_id, 'messageId', s.message_id,
                    'text', CASE s.what WHEN 'group' THEN format('Nothing ends in queue %s. ', s.queue)
                                        WHEN 'schedule' THEN format('Schedule %s skips its times, because its last run does not end. ', s.name)
                                        ELSE format('Flow %s cannot end. ', coalesce(s.name, s.flow_id::text)) END
                         || CASE s.cause WHEN 'running' THEN 'A job runs without reporting progress. If it hangs, cancel it, and give it a time limit.'
                                         WHEN 'deferred' THEN 'Workers keep putting jobs off. Their log says why.'
                                         WHEN 'blocked' THEN 'A dead letter blocks the key of its job. Replay, repair or discard that dead letter.'
                                         ELSE coalesce('It waits for group ' || s.consumer_group || ', which does not read', 'No group reads')
                                              || ' its jobs in queue ' || s.queue || '.' END)
           FROM queen.stalls(ARRAY(SELECT DISTINCT g.queue FROM place g WHERE g.behind > 1800 AND g.gid IS NOT NULL)) s
          CROSS JOIN LATERAL (
                SELECT CASE s.what WHEN 'group' THEN (SELECT g.total_lag FROM place g WHERE (g.queue, g.consumer_group) = (s.queue, s.consumer_group))
                                   WHEN 'flow' THEN (SELECT count(*) FROM queen.watched_job w WHERE w.watcher = s.flow_id)
                                   ELSE 1 END OFFSET 0) n(open)
          ORDER BY row_number() OVER (PARTITION BY s.what ORDER BY n.open DESC, s.since) LIMIT 10)
         UNION ALL
        (SELECT CASE WHEN b.since < now - interval '5 minutes' THEN critical ELSE warning END,
                1 + b.waiting + coalesce((SELECT max(g.harm) FROM late g WHERE (g.queue, g.consumer_group) = (b.queue, b.consumer_group)), 0),
                1, b.since, json_build_object(
                    'kind', 'blocking_transaction', 'queue', b.queue, 'group', b.consumer_group, 'since', b.since,
                    'pid', b.pid, 'statement', b.statement,
                    'text', format(CASE WHEN b.pid IS NULL
                                        THEN 'A prepared transaction of %2$s has been undecided for %3$s seconds, and %4$s. '
                                             'Commit it if its transaction manager has decided so. Otherwise roll it back: %5$s'
                                        ELSE 'Session %s of %s has had a transaction open for %s seconds, and %s. '
                                             'If its client has vanished or hangs, roll it back: %s' END,
                                   b.pid, b.login, round(extract(epoch FROM now - b.since)),
                                   CASE WHEN b.queue IS NOT NULL THEN 'holds messages whose lease has ended'
                                        WHEN b.waiting > 0 THEN 'other sessions wait for it'
                                        ELSE 'keeps the locks of a handler that has lost its lease' END,
                                   b.statement))
           FROM queen.blocking_transactions() b LIMIT 10)
         UNION ALL
        (SELECT warning, count(*), 7, min(f.created_at), json_build_object(
                    'kind', 'unsealed_flow', 'queue', f.queue, 'count', count(*), 'since', min(f.created_at),
                    'flowId', (array_agg(f.flow_id ORDER BY f.created_at, f.flow_id))[1],
                    'name', (array_agg(f.name ORDER BY f.created_at, f.flow_id))[1],
                    'text', 'The last job of a flow starts only after queen.seal_flow. To give a flow up, pass its id to queen.cancel_flow.')
           FROM queen.flow f
          WHERE f.tenant = me AND f.ended_at IS NULL AND f.sealed_at IS NULL AND f.cancelled_at IS NULL
            AND f.created_at < now - interval '24 hours'
          GROUP BY f.queue ORDER BY count(*) DESC, f.queue LIMIT 10)
         UNION ALL
        (SELECT warning, r.records, 3, r.requested_at, json_build_object(
                    'kind', 'discard_approval', 'requestId', r.request_id, 'queue', r.queue, 'count', r.records, 'since', r.requested_at,
                    'by', r.requested_by, 'expiresAt', r.expires_at, 'text', left(r.note, 200))
           FROM queen.discard_requests r ORDER BY r.requested_at DESC LIMIT 50)
         UNION ALL
        (SELECT warning, g.total_lag, 2, g.paused_at, json_build_object(
                    'kind', 'paused', 'queue', g.queue, 'group', g.consumer_group, 'count', g.total_lag, 'since', g.paused_at,
                    'by', (SELECT e.actor FROM queen.dlq_event e
                            WHERE e.tenant = me AND e.dlq_id IS NULL AND e.action IN ('group_paused', 'group_auto_paused') AND e.queue = g.queue
                              AND e.consumer_group = g.consumer_group ORDER BY e.seq DESC LIMIT 1),
                    'text', g.pause_reason)
           FROM place g WHERE g.paused_at IS NOT NULL ORDER BY g.rank LIMIT 10)
         UNION ALL
        SELECT warning, p.planned, 3, p.planned_at, json_build_object(
                   'kind', 'approval', 'planId', p.plan_id, 'queue', p.queue, 'count', p.planned, 'since', p.planned_at,
                   'by', p.planned_by, 'expiresAt', p.expires_at, 'text', left(p.reason, 2000))
          FROM plan p WHERE p.state = 'planned' AND p.needs_approval
         UNION ALL
        SELECT warning, p.planned - p.next_n, 4, p.started_at, json_build_object(
                   'kind', 'canary_done', 'planId', p.plan_id, 'queue', p.queue, 'count', p.planned - p.next_n,
                   'since', (SELECT i.done_at FROM queen.replay_item i WHERE i.plan_id = p.plan_id AND i.n = p.next_n - 1),
                   'by', p.planned_by, 'expiresAt', p.expires_at, 'text', left(p.reason, 2000))
          FROM plan p WHERE p.state = 'canary_done'
         UNION ALL
        (SELECT DISTINCT ON (u.rank) critical, sum(u.messages) OVER (PARTITION BY u.rank), 5, NULL::timestamptz, json_build_object(
                    'kind', 'redelivered', 'queue', u.queue, 'group', u.consumer_group,
                    'count', sum(u.messages) OVER (PARTITION BY u.rank),
                    'partitionId', (SELECT p.partition_id FROM queen.partition p WHERE p.pid = u.pid),
                    'offset', u.first_offset, 'deliveries', u.deliveries,
                    'text', format('A message was delivered to group %s %s times without an answer, and may be killing its '
                                   'consumers. %s', u.consumer_group, u.deliveries,
                                   coalesce('After ' || u.most || ' deliveries (maxDeliveries), it becomes a dead letter.',
                                            'Set the queue option maxDeliveries to make such messages dead letters.')))
           FROM unanswered u ORDER BY u.rank, u.deliveries DESC, u.pid, u.first_offset LIMIT 10)
         UNION ALL
        (SELECT g.severity, g.harm, CASE WHEN g.consumer_group IS NULL THEN 7 ELSE 6 END, g.overdue_at, (jsonb_build_object(
                    'kind', CASE WHEN g.consumer_group IS NULL THEN 'no_reader' ELSE 'behind' END,
                    'queue', g.queue, 'group', g.consumer_group, 'count', g.due, 'since', g.overdue_at, 'reason', g.reason,
                    -- At most a hundred years, which every client can read.
                    'endsAt', CASE g.reason WHEN 'rate_limit' THEN now + make_interval(secs => least(
                                  ceil(g.due / nullif((g.options::json ->> 'rateLimit')::numeric, 0))
                                  * (g.options::json ->> 'ratePeriodSeconds')::int, 3e9)) END) || coalesce(k.keys, '{}')
                    || CASE WHEN k.keys ->> 'keysText' IS NOT NULL AND queen.defaults() ->> 'version' NOT IN ('0.4', '0.5')
                            THEN jsonb_build_object('text', k.keys -> 'keysText') ELSE '{}' END)::json
           FROM (SELECT w.*, row_number() OVER (PARTITION BY w.consumer_group IS NULL ORDER BY w.severity, w.harm DESC, w.rank) AS place
                   FROM late w) g
           LEFT JOIN LATERAL (
                SELECT jsonb_build_object(
                           'keys', g.partitions, 'lateKeys', g.late_keys, 'fewKeysLate', g.few_keys_late,
                           'partition', p.name, 'partitionId', p.partition_id,
                           'keysText', CASE WHEN g.reason IN ('slow', 'retry_pause') THEN format(
                               'Messages are late in %s of %s keys; most in %s. %s', g.late_keys, g.partitions, p.name,
                               CASE WHEN g.few_keys_late THEN 'The other keys flow.'
                                    WHEN g.unserved_keys > 0 THEN 'The workers do not keep up.'
                                    ELSE 'Too few other keys flow to rule out a fault of the whole service.' END) END)
                  FROM queen.partition p WHERE p.pid = g.worst_late_pid AND g.partitions > 1 OFFSET 0) k(keys) ON true
          WHERE g.place <= 10)
         UNION ALL
        (SELECT warning, 0, 10, NULL, json_build_object(
                    'kind', 'no_retention', 'queue', d.queue, 'count', d.messages - d.total_lag,
                    'text', format('Queue %s keeps %s messages that all its groups have processed. To delete them, set '
                                   'the queue option completedRetentionSeconds.', d.queue, d.messages - d.total_lag))
           FROM depth d
           JOIN queen.queue q ON q.tenant = me AND q.name = d.queue
          WHERE d.consumer_group IS NULL AND d.groups > 0 AND d.messages - d.total_lag >= 100000
            AND q.options::jsonb @> '{"maxWaitTimeSeconds": 0}'
            AND (q.options::jsonb @> '{"retentionEnabled": false}'
                 OR q.options::jsonb @> '{"retentionSeconds": 0, "completedRetentionSeconds": 0}')
          ORDER BY d.messages - d.total_lag DESC, d.queue LIMIT 10)
         UNION ALL
        (SELECT warning, 0, 8, NULL, json_build_object('kind', 'unprotected', 'queue', u.queue, 'count', u.n)
           FROM (SELECT f.queue, count(*) AS n
                   FROM failure f
                   JOIN queen.queue q ON q.tenant = me AND q.name = f.queue
                   JOIN queen.dead_letter_record r ON r.id = f.newest_id
                  WHERE q.options::json ->> 'deadLetterPayload' IN ('redact', 'encrypt')
                    AND (r.redaction = 'none' OR q.options::json ->> 'deadLetterPayload' = 'encrypt' AND r.redaction = 'redacted')
                  GROUP BY f.queue) u)
         UNION ALL
        (SELECT warning, 0, 9, NULL, json_build_object(
                    'kind', 'similar_names', 'queue', coalesce(s.of_queue, s.odd), 'group', CASE WHEN s.of_queue IS NOT NULL THEN s.odd END,
                    'count', s.n,
                    'text', format('The %s %s look alike, but are different: their names differ in spaces, invisible '
                                   'characters or Unicode form.', CASE WHEN s.of_queue IS NULL THEN 'queues' ELSE 'groups' END, s.names))
           FROM (SELECT n.of_queue, count(*) AS n, min(n.name) FILTER (WHERE n.name <> n.plain) AS odd,
                        left(string_agg('"' || n.name || '"', ' and ' ORDER BY n.name), 1000) AS names
                   FROM (SELECT CASE WHEN d.consumer_group IS NOT NULL THEN d.queue END AS of_queue,
                                coalesce(d.consumer_group, d.queue) COLLATE "C" AS name,
                                queen.plain_name(coalesce(d.consumer_group, d.queue)) COLLATE "C" AS plain
                           FROM depth d) n
                  GROUP BY n.of_queue, n.plain HAVING count(*) > 1) s
          ORDER BY s.of_queue, s.odd LIMIT 10)
         UNION ALL
        (SELECT warning, 0, 9, NULL, json_build_object('kind', 'added_column', 'text', a.problem) FROM queen.added_columns() a LIMIT 10))
    SELECT json_build_object(
               'at', now,
               'totals', (SELECT json_build_object(
                                     'queues', count(*), 'waiting', coalesce(sum(d.pending), 0),
                                     'inProgress', coalesce(sum(d.processing), 0),
                                     'deadLetters', coalesce((SELECT max(f.total_messages) FROM failure f), 0),
                                     'stored', coalesce(sum(d.settled + d.total_lag), 0), 'settled', coalesce(sum(d.settled), 0))
                            FROM depth d WHERE d.consumer_group IS NULL),
               'attention', (SELECT coalesce(json_agg(i.item::jsonb || jsonb_build_object('severity', severities[i.severity], 'harm', round(i.harm))
                                                      ORDER BY i.severity, round(i.harm) DESC, i.urgency, i.since), '[]') FROM item i),
               'groups', (SELECT coalesce(json_agg(json_build_object(
                                     'queue', g.queue, 'group', g.consumer_group, 'waiting', g.pending, 'inProgress', g.processing,
                                     'behindSeconds', g.behind, 'stored', g.settled + g.total_lag, 'settled', g.settled,
                                     'paused', g.paused_at IS NOT NULL, 'due', g.due, 'dueSeconds', g.overdue, 'reason', g.reason,
                                     'workers', g.workers) ORDER BY g.rank), '[]')
                            FROM place g WHERE max_groups IS NULL OR g.rank <= max_groups),
               'more', (SELECT count(*) FROM place g WHERE g.rank > max_groups))
      INTO result;
    RETURN result;
END
$$;

REVOKE ALL ON FUNCTION queen.status(int) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.status(int) TO queen_viewer, queen_sidecar;
