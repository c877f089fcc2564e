-- Records the message counts of all consumer groups, for queen.history. The sidecar calls it once a minute.
--
-- The function keeps one row a minute for 2 days, and one row for each quarter of an hour for 30 days. It does nothing if there
-- is a row for this minute, or if another session is recording. If recording takes longer than 6 seconds, the function pauses
-- for ten times as long. It records nothing during a restore, or on a logical subscriber.
--
-- Arguments:
--   all_tenants  If true, record the counts of all tenants instead of the current one.
-- Example: SELECT queen.record_counts();
-- Tables: Those of queen.depths; queen.dlq_tally (read); queen.count_history (written).
-- Locks: The call never waits for a lock.
-- Read-only: no
CREATE FUNCTION queen.record_counts(all_tenants boolean DEFAULT false)
    RETURNS void
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
DECLARE
    -- A row has at most this many groups: first those with waiting messages, then those with the most messages.
    max_groups  constant int := 1000;
    -- Transactions that create a dead letter can commit this much later, and are still counted.
    max_delay   constant interval := '10 minutes';
    session_tenant constant text := coalesce(current_setting('queen.tenant', true), '');
    this_minute constant timestamptz := date_trunc('minute', clock_timestamp());
    tenants     uuid[];
    me          uuid;
    began       timestamptz;
    all_counts  text;
BEGIN
    IF NOT pg_try_advisory_xact_lock(hashtextextended('queen.record_counts', 0)) OR NOT queen.begin_background_work() THEN
        RETURN;
    END IF;
    tenants := ARRAY(SELECT DISTINCT q.tenant FROM queen.queue q
                      WHERE (all_tenants OR q.tenant = queen.current_tenant())
                        AND NOT EXISTS (SELECT FROM queen.count_history h
                                         WHERE h.tenant = q.tenant
                                           AND h.at > this_minute - greatest(interval '1 minute', 10 * h.took)));
    FOREACH me IN ARRAY tenants LOOP
        began := clock_timestamp();
        PERFORM set_config('queen.tenant', me::text, true);
        WITH previous AS MATERIALIZED (
            SELECT h.at, h.counts::jsonb AS counts FROM queen.count_history h WHERE h.tenant = me ORDER BY h.at DESC LIMIT 1),
        depth AS MATERIALIZED (
            SELECT d.queue, d.consumer_group, d.settled + d.total_lag AS stored, d.total_lag, d.pending,
                   round(coalesce(extract(epoch FROM began - d.oldest_unsettled_at), 0)) AS behind,
                   count(d.consumer_group) OVER (PARTITION BY d.queue) AS groups
              FROM queen.depths() d),
        dead AS MATERIALIZED (
            -- Do not compare the numbers of existing dead letters, because some may have been deleted. dlq_tally has the
            -- number of new dead letters in each minute of the last hour.
            SELECT t.queue, t.consumer_group,
                   coalesce(sum(t.filed) FILTER (WHERE t.minute >= (SELECT p.at FROM previous p) - max_delay), 0) AS since_previous,
                   coalesce(sum(t.filed) FILTER (WHERE t.minute >= this_minute - max_delay), 0) AS recent,
                   coalesce(sum(t.n) FILTER (WHERE t.status IN ('pending', 'approved')), 0) AS open
              FROM queen.dlq_tally t WHERE t.tenant = me GROUP BY t.queue, t.consumer_group),
        counted AS (
            SELECT coalesce(s.gid, -q.qid) AS key, d.stored, d.total_lag, d.pending, d.behind,
                   coalesce(f.since_previous, 0) AS since_previous, coalesce(f.recent, 0) AS recent, coalesce(f.open, 0) AS open
              FROM depth d
              JOIN queen.queue q ON q.tenant = me AND q.name = d.queue
              LEFT JOIN queen.subscription s ON s.qid = q.qid AND s.name = d.consumer_group
              LEFT JOIN dead f ON f.queue = d.queue AND f.consumer_group = d.consumer_group
             WHERE d.consumer_group IS NOT NULL OR d.groups = 0
             ORDER BY d.pending > 0 DESC, d.stored DESC
             LIMIT max_groups)
        SELECT json_object_agg(c.key, json_build_array(
                   c.stored, c.total_lag, c.pending, c.behind,
                   coalesce((p.last ->> 4)::bigint, 0) + greatest(c.since_previous - coalesce((p.last ->> 6)::bigint, 0), 0),
                   c.open, c.recent))
          INTO all_counts
          FROM (SELECT * FROM counted
                 UNION ALL
                SELECT 0, sum(d.stored), sum(d.total_lag), sum(d.pending), max(d.behind),
                       (SELECT coalesce(sum(f.since_previous), 0) FROM dead f), (SELECT coalesce(sum(f.recent), 0) FROM dead f),
                       (SELECT coalesce(sum(f.open), 0) FROM dead f)
                  FROM depth d WHERE d.consumer_group IS NULL) c
          LEFT JOIN LATERAL (SELECT p.counts -> c.key::text AS last FROM previous p) p ON true;
        INSERT INTO queen.count_history (tenant, at, took, counts) VALUES (me, this_minute, clock_timestamp() - began, all_counts);
    END LOOP;
    PERFORM set_config('queen.tenant', session_tenant, true);
    DELETE FROM queen.count_history h
     WHERE h.at < this_minute - interval '30 days'
        OR h.at < this_minute - interval '2 days'
           AND EXISTS (SELECT FROM queen.count_history o
                        WHERE o.tenant = h.tenant AND o.at < h.at AND o.at >= date_bin('15 minutes', h.at, '2000-01-01 UTC'));
END
$$;

REVOKE ALL ON FUNCTION queen.record_counts(boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.record_counts(boolean) TO queen_admin, queen_sidecar;
