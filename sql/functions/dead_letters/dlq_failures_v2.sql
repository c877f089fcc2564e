-- Lists the failures that dead letters have in common, with their number, times and newest error.
--
-- The function counts with the table dlq_tally, so its cost depends on the number of failures, and not on the number of
-- dead letters. Only with `from` or `to`, it reads an index entry for each dead letter in that time.
-- With partition, it reads all dead letters of that key. total_messages is the number of those that match.
--
-- Arguments:
--   queue           Select only dead letters of this queue.
--   consumer_group  Select only dead letters of this consumer group.
--   failure_class   Select only dead letters of this class.
--   error_code      Select only dead letters with this code. An empty text means dead letters without a code.
--   fingerprint     Select only dead letters with this fingerprint.
--   status          Select only dead letters with this status. all means every status; NULL means pending and approved.
--                   blocking means those that block their key, which the call checks one by one.
--   from            Select only dead letters whose message failed at or after this time.
--   to              Select only dead letters whose message failed before this time.
--   after           The page_cursor of the last failure on the previous page. NULL returns the first page.
--   max_rows        Return at most this many rows.
--   partition       Only dead letters of this key, which is the exact name of their partition. NULL means all keys.
-- Result: One row for each queue, consumer group, class, code and fingerprint that has selected dead letters. The columns
--         pending, approved, replayed and discarded count the dead letters with any status.
-- Errors: 22023 (unknown class or status, invalid value of after, or negative max_rows).
-- Example: SELECT pending, error FROM queen.dlq_failures_v2('orders', partition => 'Default');
-- Tables: queen.dlq_tally (read; its rows are merged if there are many); queen.dead_letter_record, queen.queue,
--         queen.dlq_event (read).
-- Locks: The call never waits for a lock.
-- Read-only: yes
-- Inherits: dlq_list since 0.1.0
-- Inherits: dlq_failures since 0.6.0
-- Inherits: dlq_failures since 0.9.0
CREATE FUNCTION queen.dlq_failures_v2(
    queue text DEFAULT NULL,
    consumer_group text DEFAULT NULL,
    failure_class text DEFAULT NULL,
    error_code text DEFAULT NULL,
    fingerprint text DEFAULT NULL,
    status text DEFAULT NULL,
    "from" timestamptz DEFAULT NULL,
    "to" timestamptz DEFAULT NULL,
    after text DEFAULT NULL,
    max_rows int DEFAULT 50,
    partition text DEFAULT NULL
)
    RETURNS SETOF queen.dlq_failure
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER ROWS 50
    SET search_path = pg_catalog, pg_temp
    SET plan_cache_mode = auto
    SET jit = off
    AS $$
#variable_conflict use_column
DECLARE
    me       constant uuid := queen.current_tenant();
    every    constant text[] := ARRAY['pending', 'approved', 'replayed', 'discarded'];
    blocking constant boolean := dlq_failures_v2.status IS NOT DISTINCT FROM 'blocking';
    chosen   constant text[] := CASE WHEN dlq_failures_v2.status IS NULL OR blocking THEN every[1:2]
                                     WHEN dlq_failures_v2.status = 'all' THEN every
                                     ELSE ARRAY[dlq_failures_v2.status] END;
    one_by_one constant boolean := blocking OR dlq_failures_v2."from" IS NOT NULL OR dlq_failures_v2."to" IS NOT NULL;
    earliest constant timestamptz := coalesce(dlq_failures_v2."from", '-infinity');
    latest   constant timestamptz := coalesce(dlq_failures_v2."to", 'infinity');
    this_minute constant timestamptz := date_trunc('minute', clock_timestamp());
    previous text[];
BEGIN
    -- dlq_count checks the filter, and merges the counts if there are many rows.
    PERFORM queen.dlq_count($1, $2, $3, $4, $5, nullif($6, 'blocking'));
    PERFORM queen.check_size('after', octet_length($9)),
            queen.check_size('partition', octet_length($11));
    IF coalesce(max_rows, 0) < 0 THEN
        RAISE EXCEPTION 'max_rows must not be below 0' USING ERRCODE = '22023';
    END IF;
    IF after <> '' THEN
        previous := regexp_match(after, '^([0-9]{1,18})-([0-9a-f-]{36})$');
        IF previous IS NULL THEN
            RAISE EXCEPTION 'after must be the page_cursor of a listed failure' USING ERRCODE = '22023';
        END IF;
    END IF;
    IF $11 IS NOT NULL THEN
        -- The best index depends on which other filters are given. The function's own SET ends this at its return.
        SET LOCAL plan_cache_mode = force_custom_plan;
        RETURN QUERY
        WITH of_key AS MATERIALIZED (
            SELECT r.id, r.kind, r.status, r.failed_at, r.status = ANY (chosen) AS is_chosen
              FROM queen.dead_letter_record r
             WHERE r.partition = $11 AND r.tenant = me AND ($1 IS NULL OR r.queue = $1)
               AND ($2 IS NULL OR r.consumer_group = $2) AND ($3 IS NULL OR r.failure_class = $3)
               AND ($4 IS NULL OR r.error_code = $4) AND ($5 IS NULL OR r.fingerprint = $5)),
        failure AS (
            SELECT k.kind, count(*) FILTER (WHERE k.is_chosen) AS selected,
                   count(*) FILTER (WHERE k.status = 'pending') AS pending, count(*) FILTER (WHERE k.status = 'approved') AS approved,
                   count(*) FILTER (WHERE k.status = 'replayed') AS replayed, count(*) FILTER (WHERE k.status = 'discarded') AS discarded,
                   min(k.failed_at) FILTER (WHERE k.is_chosen) AS first_failed_at,
                   (array_agg(k.id ORDER BY k.failed_at DESC, k.id DESC) FILTER (WHERE k.is_chosen))[1] AS newest_id
              FROM of_key k
             WHERE k.failed_at >= earliest AND k.failed_at < latest
               AND (NOT blocking OR EXISTS (SELECT FROM queen.blocking_dead_letter b WHERE b.id = k.id OFFSET 0))
             GROUP BY k.kind
            HAVING bool_or(k.is_chosen)),
        page AS MATERIALIZED (
            SELECT a.*
              FROM (SELECT f.*, count(*) OVER () AS failures, (sum(f.selected) OVER ())::bigint AS messages FROM failure f) a
             WHERE previous IS NULL OR (a.selected, a.kind) < (previous[1]::bigint, previous[2]::uuid)
             ORDER BY a.selected DESC, a.kind DESC
             LIMIT $10),
        recent AS MATERIALIZED (
            SELECT k.kind, date_trunc('minute', k.failed_at) AS at, count(*) AS filed
              FROM of_key k WHERE k.failed_at > this_minute - interval '1 hour' GROUP BY 1, 2)
        SELECT shared.queue, shared.consumer_group, shared.failure_class, shared.error_code, shared.fingerprint,
               queen.short_error(newest.error, 500),
               p.pending, p.approved, p.replayed, p.discarded, p.first_failed_at, newest.failed_at,
               ARRAY(SELECT coalesce(t.filed, 0)
                       FROM generate_series(this_minute - interval '59 minutes', this_minute, interval '1 minute') m(at)
                       LEFT JOIN recent t ON t.kind = p.kind AND t.at = m.at ORDER BY m.at),
               newest.id, shared.owner, shared.runbook, p.failures, p.messages, p.selected || '-' || p.kind,
               shared.note, shared.noted_by, shared.noted_at, newest.job
          FROM page p
         CROSS JOIN LATERAL (SELECT * FROM queen.dead_letter_record r WHERE r.id = p.newest_id OFFSET 0) newest
         -- Owner, runbook and note are the same for all keys.
         CROSS JOIN queen.dlq_failures_v2(newest.queue, newest.consumer_group, newest.failure_class, newest.error_code,
                                          newest.fingerprint, 'all') shared
         ORDER BY p.selected DESC, p.kind DESC;
        RETURN;
    END IF;
    RETURN QUERY
    WITH tally AS MATERIALIZED (
        SELECT t.kind, t.status, min(t.queue) AS queue, min(t.consumer_group) AS consumer_group,
               min(t.failure_class) AS failure_class, min(t.error_code) AS error_code, min(t.fingerprint) AS fingerprint,
               sum(t.n)::bigint AS n
          FROM queen.dlq_tally t
         WHERE t.tenant = me
           AND ($1 IS NULL OR t.queue = $1) AND ($2 IS NULL OR t.consumer_group = $2)
           AND ($3 IS NULL OR t.failure_class = $3) AND ($4 IS NULL OR t.error_code = $4)
           AND ($5 IS NULL OR t.fingerprint = $5)
         GROUP BY t.kind, t.status
        HAVING sum(t.n) > 0),
    counted AS (
        SELECT t.*, CASE WHEN one_by_one THEN r.n ELSE t.n END AS messages
          FROM tally t
         CROSS JOIN LATERAL (SELECT count(*) AS n FROM queen.dead_letter_record r
                              WHERE one_by_one AND r.kind = t.kind AND r.status = t.status
                                AND r.failed_at >= earliest AND r.failed_at < latest
                                AND (NOT blocking OR EXISTS (SELECT FROM queen.blocking_dead_letter b WHERE b.id = r.id OFFSET 0))) r),
    failure AS (
        SELECT c.kind, min(c.queue) AS queue, min(c.consumer_group) AS consumer_group, min(c.failure_class) AS failure_class,
               min(c.error_code) AS error_code, min(c.fingerprint) AS fingerprint,
               coalesce(sum(c.messages) FILTER (WHERE c.status = 'pending'), 0)::bigint AS pending,
               coalesce(sum(c.messages) FILTER (WHERE c.status = 'approved'), 0)::bigint AS approved,
               coalesce(sum(c.messages) FILTER (WHERE c.status = 'replayed'), 0)::bigint AS replayed,
               coalesce(sum(c.messages) FILTER (WHERE c.status = 'discarded'), 0)::bigint AS discarded,
               sum(c.messages) FILTER (WHERE c.status = ANY (chosen))::bigint AS selected
          FROM counted c
         GROUP BY c.kind
        HAVING sum(c.messages) FILTER (WHERE c.status = ANY (chosen)) > 0),
    page AS MATERIALIZED (
        SELECT a.*
          FROM (SELECT f.*, count(*) OVER () AS failures, (sum(f.selected) OVER ())::bigint AS messages FROM failure f) a
         WHERE previous IS NULL OR (a.selected, a.kind) < (previous[1]::bigint, previous[2]::uuid)
         ORDER BY a.selected DESC, a.kind DESC
         LIMIT dlq_failures_v2.max_rows),
    hour AS (
        SELECT p.kind, array_agg(coalesce(t.filed, 0) ORDER BY m.at) AS filed
          FROM page p
         CROSS JOIN generate_series(this_minute - interval '59 minutes', this_minute, interval '1 minute') m(at)
          LEFT JOIN (SELECT w.kind, w.minute, sum(w.filed)::bigint AS filed FROM queen.dlq_tally w
                      WHERE w.tenant = me AND w.minute > this_minute - interval '1 hour'
                      GROUP BY w.kind, w.minute) t ON t.kind = p.kind AND t.minute = m.at
         GROUP BY p.kind)
    SELECT p.queue::text, p.consumer_group::text, p.failure_class::text, p.error_code::text, p.fingerprint::text,
           queen.short_error(newest.error, 500),
           p.pending, p.approved, p.replayed, p.discarded, oldest.failed_at, newest.failed_at,
           h.filed,
           newest.id, coalesce(q.options::json ->> 'owner', ''), coalesce(q.options::json ->> 'runbook', ''),
           p.failures, p.messages, p.selected || '-' || p.kind,
           queen.shown_to_caller(noted.detail) ->> 'note', noted.actor, noted.at, newest.job
      FROM page p
      JOIN hour h ON h.kind = p.kind
      LEFT JOIN queen.queue q ON q.tenant = me AND q.name = p.queue
      LEFT JOIN LATERAL (
           SELECT min(o.failed_at) AS failed_at
             FROM unnest(chosen) s(status)
            CROSS JOIN LATERAL (SELECT r.failed_at FROM queen.dead_letter_record r
                                 WHERE r.kind = p.kind AND r.status = s.status AND r.failed_at >= earliest
                                   AND (NOT blocking OR EXISTS (SELECT FROM queen.blocking_dead_letter b WHERE b.id = r.id OFFSET 0))
                                 ORDER BY r.failed_at, r.id LIMIT 1) o) oldest ON true
      LEFT JOIN LATERAL (
           SELECT o.*
             FROM unnest(chosen) s(status)
            CROSS JOIN LATERAL (SELECT r.id, r.failed_at, r.error, r.job FROM queen.dead_letter_record r
                                 WHERE r.kind = p.kind AND r.status = s.status AND r.failed_at < latest
                                   AND (NOT blocking OR EXISTS (SELECT FROM queen.blocking_dead_letter b WHERE b.id = r.id OFFSET 0))
                                 ORDER BY r.failed_at DESC, r.id DESC LIMIT 1) o
            ORDER BY o.failed_at DESC, o.id DESC LIMIT 1) newest ON true
      LEFT JOIN LATERAL (
           SELECT n.*
             FROM (SELECT e.detail, e.actor, e.at FROM queen.dlq_event e
                    WHERE e.tenant = me AND e.queue = p.queue AND e.consumer_group = p.consumer_group
                      AND e.detail ->> 'fingerprint' = p.fingerprint AND e.action = 'failure_noted'
                    ORDER BY e.seq DESC LIMIT 1) n
            WHERE n.detail ->> 'note' <> '') noted ON true
     ORDER BY p.selected DESC, p.kind DESC;
END
$$;

REVOKE ALL ON FUNCTION queen.dlq_failures_v2(text, text, text, text, text, text, timestamptz, timestamptz, text, int, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_failures_v2(text, text, text, text, text, text, timestamptz, timestamptz, text, int, text) TO queen_viewer, queen_sidecar;
