-- Lists the failures that dead letters have in common, with their number, times and newest error.
-- On a router, use queen.dlq_failures.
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
-- Tables: Those of queen.dlq_failures.
-- Locks: The call never waits for a lock.
-- Read-only: yes
-- Inherits: dlq_failures since 0.6.0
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
    SET plan_cache_mode = force_custom_plan
    SET jit = off
    AS $$
#variable_conflict use_column
DECLARE
    this_minute constant timestamptz := date_trunc('minute', clock_timestamp());
    previous    constant text[] := regexp_match(after, '^([0-9]+)-(.*)$');
    me          constant uuid := queen.current_tenant();
BEGIN
    IF $11 IS NULL THEN
        RETURN QUERY SELECT * FROM queen.dlq_failures($1, $2, $3, $4, $5, $6, $7, $8, $9, $10);
        RETURN;
    END IF;
    -- This call only checks the arguments.
    PERFORM FROM queen.dlq_failures($1, $2, $3, $4, $5, nullif($6, 'blocking'), NULL, NULL, $9, least($10, 0));
    RETURN QUERY
    WITH of_key AS MATERIALIZED (
        SELECT r.id, r.kind, r.status, r.failed_at,
               CASE WHEN $6 IS NULL THEN r.status IN ('pending', 'approved') ELSE $6 IN ('all', 'blocking', r.status) END AS is_chosen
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
         WHERE ($7 IS NULL OR k.failed_at >= $7) AND ($8 IS NULL OR k.failed_at < $8)
           AND ($6 IS DISTINCT FROM 'blocking' OR EXISTS (SELECT FROM queen.blocking_dead_letter b WHERE b.id = k.id OFFSET 0))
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
     CROSS JOIN queen.dlq_failures(newest.queue, newest.consumer_group, newest.failure_class, newest.error_code,
                                   newest.fingerprint, 'all') shared
     ORDER BY p.selected DESC, p.kind DESC;
END
$$;

REVOKE ALL ON FUNCTION queen.dlq_failures_v2(text, text, text, text, text, text, timestamptz, timestamptz, text, int, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_failures_v2(text, text, text, text, text, text, timestamptz, timestamptz, text, int, text) TO queen_viewer, queen_sidecar;
