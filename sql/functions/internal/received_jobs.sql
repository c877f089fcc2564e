-- Part of the lists of jobs: describes messages that groups run or retry.
--
-- Arguments:
--   of_state      running or retrying. NULL means both.
--   of_queue      Only this queue.
--   of_group      Only this consumer group.
--   of_partition  Only this partition.
--   at_offset     Only this offset.
--   search        Only jobs among the first 1000 with this text in their error, or in the job that their last failure has named.
--   after         The page_cursor of such a job, which the caller has checked.
--   max_rows      Return at most this many rows.
--   redacted      If true, take the job type from the redacted payload.
-- Example: SELECT * FROM queen.received_jobs('retrying', 'orders');
-- Tables: Those of depths and messages_at; queen.failed_attempt, queen.wait_reason, queen.worker_report (read).
-- Locks: None.
CREATE FUNCTION queen.received_jobs(
    of_state text DEFAULT NULL,
    of_queue text DEFAULT NULL,
    of_group text DEFAULT NULL,
    of_partition uuid DEFAULT NULL,
    at_offset bigint DEFAULT NULL,
    search text DEFAULT NULL,
    after text DEFAULT NULL,
    max_rows int DEFAULT 1000,
    redacted boolean DEFAULT false
)
    RETURNS SETOF queen.job_entry
    LANGUAGE plpgsql STABLE ROWS 100
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
DECLARE
    -- A page_cursor is the key of a range (time, partition id and gid), then an offset of 19 digits.
    after_key    constant text := coalesce(left(after, -20), '');
    after_offset constant bigint := right(after, 19);
    wanted       constant int := CASE WHEN search IS NULL THEN max_rows ELSE 1000 END;
BEGIN
    RETURN QUERY
    WITH keyed AS (
        SELECT r.*, concat_ws('.', queen.time_key(coalesce(r.running_since, r.due_at)), r.partition_id,
                              lpad(r.gid::text, 19, '0')) COLLATE "C" AS key
          FROM queen.received_ranges(of_queue, of_group, of_partition, of_state, $5,
                                     least(coalesce(left(after, 19)::numeric, 0), 9e18)::bigint, wanted) r
        OFFSET 0),
    rest AS (
        SELECT k.*, greatest(k.first_offset, $5, CASE WHEN k.key = after_key THEN after_offset + 1 END) AS start,
               least(k.last_offset, $5) AS stop
          FROM keyed k WHERE k.key > after_key OR k.key = after_key AND k.last_offset > after_offset
         ORDER BY k.key, k.first_offset LIMIT wanted),
    single AS (
        SELECT r.*, o.n
          FROM (SELECT w.*, (sum(w.stop - w.start + 1) OVER (ORDER BY w.key, w.start) - wanted)::bigint AS excess FROM rest w) r
         CROSS JOIN generate_series(r.start, r.stop - greatest(r.excess, 0)) o(n)),
    page AS MATERIALIZED (
        SELECT s.*, f.job, coalesce(f.error, w.reason) AS error, f.traceback, f.failed_at
          FROM single s
          LEFT JOIN LATERAL (
               SELECT * FROM queen.failed_attempt f
                WHERE (f.gid, f.pid, f.at_offset, f.failures) = (s.gid, s.pid, s.n, s.failures) AND f.failed_at >= s.failing_since
                ORDER BY f.failed_at DESC LIMIT 1) f ON true
          LEFT JOIN LATERAL (
               SELECT w.reason FROM queen.wait_reason w
                WHERE f.failed_at IS NULL AND s.running_since IS NULL
                  AND (w.gid, w.pid, w.at_offset, w.due_at) = (s.gid, s.pid, s.n, s.due_at) LIMIT 1) w ON true
         WHERE search IS NULL OR strpos(lower(concat_ws(chr(10), f.job, f.error, w.reason)), lower(search)) > 0
         ORDER BY s.key, s.n LIMIT max_rows),
    message AS MATERIALIZED (
        SELECT m.queue, m.partition, m.partition_id, m."offset", m.message_id, m.transaction_id,
               queen.job_type_of(m.payload) AS job_type
          FROM (SELECT array_agg(a.partition_id) AS ids, array_agg(a.n) AS offsets
                  FROM (SELECT DISTINCT p.partition_id, p.n FROM page p) a HAVING count(*) > 0) a
         CROSS JOIN queen.messages_at(a.ids, a.offsets, redacted) m),
    holder AS MATERIALIZED (
        SELECT DISTINCT ON (l.id) l.id, w.name COLLATE "default" AS name
          FROM queen.worker_report w CROSS JOIN string_to_table(w.leases, ',') l(id)
         WHERE w.tenant = queen.current_tenant() AND of_state IS DISTINCT FROM 'retrying'
           AND l.id IN (SELECT p.lease_id::text FROM page p WHERE p.running_since IS NOT NULL)
         ORDER BY l.id, w.seen_at DESC)
    SELECT CASE WHEN p.running_since IS NULL THEN 'retrying' ELSE 'running' END, m.queue, p.consumer_group, m.partition,
           p.partition_id, p.n, m.message_id, m.transaction_id, NULL, coalesce(p.job, m.job_type), p.attempts, p.error,
           p.traceback, p.failed_at, CASE WHEN p.running_since IS NULL THEN p.due_at END, p.running_since,
           CASE WHEN p.running_since IS NOT NULL THEN p.due_at END, h.name, p.is_ordered,
           (p.key || '.' || lpad(p.n::text, 19, '0')) COLLATE "default"
      FROM page p
      JOIN message m ON m.partition_id = p.partition_id AND m."offset" = p.n
      LEFT JOIN holder h ON h.id = p.lease_id::text
     ORDER BY p.key, p.n;
END
$$;

REVOKE ALL ON FUNCTION queen.received_jobs(text, text, text, uuid, bigint, text, text, int, boolean) FROM PUBLIC;
