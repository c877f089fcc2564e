-- Older function (use dlq_failures_v2): lists and counts failures, but cannot select one key.
-- Unlike its successor, it works on a router.
--
-- Arguments: The same as in queen.dlq_failures_v2, without partition.
-- Result: As in queen.dlq_failures_v2.
-- Errors: Those of queen.dlq_failures_v2.
-- Example: SELECT queue, consumer_group, pending, error FROM queen.dlq_failures('orders');
-- Tables: queen.dlq_tally (read; its rows are merged if there are many); queen.dead_letter_record, queen.queue,
--         queen.dlq_event (read).
-- Locks: The call never waits for a lock.
-- Read-only: yes
-- Inherits: dlq_list since 0.1.0
CREATE FUNCTION queen.dlq_failures(
    queue text DEFAULT NULL,
    consumer_group text DEFAULT NULL,
    failure_class text DEFAULT NULL,
    error_code text DEFAULT NULL,
    fingerprint text DEFAULT NULL,
    status text DEFAULT NULL,
    "from" timestamptz DEFAULT NULL,
    "to" timestamptz DEFAULT NULL,
    after text DEFAULT NULL,
    max_rows int DEFAULT 50
)
    RETURNS SETOF queen.dlq_failure
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER ROWS 50
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
DECLARE
    me       constant uuid := queen.current_tenant();
    every    constant text[] := ARRAY['pending', 'approved', 'replayed', 'discarded'];
    blocking constant boolean := dlq_failures.status IS NOT DISTINCT FROM 'blocking';
    chosen   constant text[] := CASE WHEN dlq_failures.status IS NULL OR blocking THEN every[1:2]
                                     WHEN dlq_failures.status = 'all' THEN every
                                     ELSE ARRAY[dlq_failures.status] END;
    one_by_one constant boolean := blocking OR dlq_failures."from" IS NOT NULL OR dlq_failures."to" IS NOT NULL;
    earliest constant timestamptz := coalesce(dlq_failures."from", '-infinity');
    latest   constant timestamptz := coalesce(dlq_failures."to", 'infinity');
    this_minute constant timestamptz := date_trunc('minute', clock_timestamp());
    previous text[];
BEGIN
    -- dlq_count checks the filter, and merges the counts if there are many rows.
    PERFORM queen.dlq_count($1, $2, $3, $4, $5, nullif($6, 'blocking'));
    IF coalesce(max_rows, 0) < 0 THEN
        RAISE EXCEPTION 'max_rows must not be below 0' USING ERRCODE = '22023';
    END IF;
    IF after <> '' THEN
        previous := regexp_match(after, '^([0-9]{1,18})-([0-9a-f-]{36})$');
        IF previous IS NULL THEN
            RAISE EXCEPTION 'after must be the page_cursor of a listed failure' USING ERRCODE = '22023';
        END IF;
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
         LIMIT dlq_failures.max_rows),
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
           noted.detail ->> 'note', noted.actor, noted.at, newest.job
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

REVOKE ALL ON FUNCTION queen.dlq_failures(text, text, text, text, text, text, timestamptz, timestamptz, text, int) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_failures(text, text, text, text, text, text, timestamptz, timestamptz, text, int) TO queen_viewer, queen_sidecar;
