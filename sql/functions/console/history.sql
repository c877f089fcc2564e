-- Returns how many messages were pushed and processed in the past, and how far consumer groups were behind, for charts.
--
-- It covers 30 days: the last 2 in minutes, and the time before in quarters of an hour. There is data only for the
-- times at which queen.record_counts was called. Without a sidecar, call that once a minute, for example with pg_cron.
--
-- Arguments:
--   queue           Return the history of this queue. NULL means all queues together.
--   consumer_group  Return the history of this group of the queue. NULL means the group that was furthest behind.
--   "from"          Start of the time range. NULL means an hour before its end.
--   "to"            End of the time range. NULL means now.
-- Result: {"step": seconds between two points, "points": [{"at", "in", "out", "waiting", "behind", "failed", "deadLetters"}]}, at
--         most 400 points, oldest first. in and out are messages per second since the previous point, failed is the number of
--         new dead letters since then. waiting, behind (in seconds) and deadLetters are the values at this time. If there is no
--         recent earlier point, because nothing was recorded, a point is missing.
-- Example: SELECT queen.history('orders', 'billing', "from" => now() - interval '1 day');
-- Tables: queen.count_history, queen.queue, queen.subscription (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.history();
CREATE FUNCTION queen.history(
    queue text DEFAULT NULL,
    consumer_group text DEFAULT NULL,
    "from" timestamptz DEFAULT NULL,
    "to" timestamptz DEFAULT NULL
)
    RETURNS json
    LANGUAGE plpgsql STABLE SECURITY DEFINER COST 10000
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
DECLARE
    me     constant uuid := queen.current_tenant();
    until  constant timestamptz := least("to", clock_timestamp());
    since  constant timestamptz := greatest(coalesce("from", until - interval '1 hour'), until - interval '31 days');
    -- Only quarters of an hour are older than 2 days.
    step   constant int := (SELECT min(s) FROM unnest(ARRAY[60, 120, 300, 600, 900, 1800, 3600, 7200]) s
                             WHERE s >= extract(epoch FROM until - since) / 400
                               AND (s >= 900 OR since > clock_timestamp() - interval '2 days'));
    longest_gap constant interval := greatest(make_interval(secs => 2 * step), interval '5 minutes');
    keys   constant text[] := CASE WHEN $1 IS NULL THEN ARRAY['0'] ELSE ARRAY(
        SELECT s.gid::text FROM queen.queue q JOIN queen.subscription s ON s.qid = q.qid
         WHERE q.tenant = me AND q.name = $1 AND ($2 IS NULL OR s.name = $2)
         UNION ALL
        -- The counts of a queue without groups have the negative key of the queue.
        SELECT (-q.qid)::text FROM queen.queue q WHERE q.tenant = me AND q.name = $1 AND $2 IS NULL) END;
BEGIN
    PERFORM queen.check_size('queue', octet_length($1)),
            queen.check_size('consumer_group', octet_length($2));
    RETURN (
        -- Choose the rows before reading their counts, because these are long.
        WITH chosen AS MATERIALIZED (
            SELECT max(h.at) AS at FROM queen.count_history h
             WHERE h.tenant = me AND h.at >= since - longest_gap AND h.at <= until
             GROUP BY floor(extract(epoch FROM h.at) / step)),
        recorded AS MATERIALIZED (
            SELECT h.at, h.counts::jsonb AS counts FROM chosen c JOIN queen.count_history h ON h.tenant = me AND h.at = c.at),
        value AS (
            SELECT r.at, max((c ->> 0)::bigint) AS stored, min((c ->> 0)::bigint - (c ->> 1)::bigint) AS settled,
                   max((c ->> 2)::bigint) AS waiting, max((c ->> 3)::numeric) AS behind, sum((c ->> 4)::bigint) AS filed,
                   sum((c ->> 5)::bigint) AS open
              FROM recorded r
             CROSS JOIN unnest(keys) k
             CROSS JOIN LATERAL (SELECT r.counts -> k) one(c)
             WHERE c IS NOT NULL
             GROUP BY r.at),
        point AS (
            SELECT v.*, extract(epoch FROM v.at - lag(v.at) OVER w) AS seconds, v.stored - lag(v.stored) OVER w AS pushed,
                   v.settled - lag(v.settled) OVER w AS processed, v.filed - lag(v.filed) OVER w AS failed
              FROM value v WINDOW w AS (ORDER BY v.at))
        SELECT json_build_object('step', step, 'points', coalesce(json_agg(json_build_object(
                   'at', p.at, 'in', round(greatest(p.pushed, 0) / p.seconds, 2), 'out', round(greatest(p.processed, 0) / p.seconds, 2),
                   'waiting', p.waiting, 'behind', p.behind, 'failed', greatest(p.failed, 0), 'deadLetters', p.open) ORDER BY p.at), '[]'))
          FROM point p
         WHERE p.at >= since AND p.seconds <= extract(epoch FROM longest_gap));
END
$$;

REVOKE ALL ON FUNCTION queen.history(text, text, timestamptz, timestamptz) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.history(text, text, timestamptz, timestamptz) TO queen_viewer, queen_sidecar;
