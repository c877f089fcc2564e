-- Part of verify: compares the summaries of idle partitions with their messages, and adds them up again.
--
-- Arguments:
--   of_tenant   The tenant.
--   only_queue  Name of a queue, or NULL for all.
-- Result: A text for each queue with a wrong summary.
-- Example: SELECT * FROM queen.verify_summaries(queen.current_tenant(), NULL);
-- Tables: queen.queue, queen.partition, queen.segment, queen.trimmed, queen.queue_summary, queen.partition_summary,
--         queen.changed_partition (read).
-- Locks: None.
CREATE FUNCTION queen.verify_summaries(of_tenant uuid, only_queue text)
    RETURNS SETOF text
    LANGUAGE sql STABLE
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
SELECT format('the summaries of idle partitions in queue "%s" differ from its messages, so counts may be wrong. '
              'Housekeeping writes them again after: DELETE FROM queen.queue_summary WHERE qid = %s', q.name, q.qid)
  FROM queen.queue q
  JOIN queen.queue_summary t USING (qid)
 WHERE q.tenant = of_tenant AND (only_queue IS NULL OR q.name = only_queue)
   AND ((t.partitions, t.partitions_with_messages, t.messages, t.appended, t.segments, t.bytes) <> (
            SELECT count(*), count(*) FILTER (WHERE s.messages > 0), coalesce(sum(s.messages), 0), coalesce(sum(s.appended), 0),
                   coalesce(sum(s.segments), 0), coalesce(sum(s.bytes), 0)
              FROM queen.partition_summary s WHERE s.qid = q.qid)
        OR EXISTS (
            SELECT FROM (SELECT p.pid FROM queen.partition p WHERE p.qid = q.qid AND p.pid <= t.upto_pid) p
              FULL JOIN (SELECT * FROM queen.partition_summary s WHERE s.qid = q.qid) s ON s.pid = p.pid
             CROSS JOIN LATERAL (SELECT coalesce(max(d.upto) + 1, 0) AS deleted FROM queen.trimmed d WHERE d.pid = p.pid) d
             CROSS JOIN LATERAL (
                   SELECT coalesce(min(g.created_at), '-infinity') AS oldest_at, coalesce(max(g.created_at), '-infinity') AS newest_at,
                          coalesce(max(g.base + g.frames), d.deleted) AS appended, count(*) AS segments,
                          coalesce(sum(octet_length(g.data)), 0) AS bytes
                     FROM queen.segment g WHERE g.pid = p.pid) g
             WHERE ((s.pid, s.oldest_at, s.newest_at, s.messages, s.appended, s.segments, s.bytes)
                        IS DISTINCT FROM (p.pid, g.oldest_at, g.newest_at, g.appended - d.deleted, g.appended, g.segments, g.bytes)
                    OR s.newest_at > t.horizon)
               AND NOT EXISTS (SELECT FROM queen.changed_partition c WHERE c.qid = q.qid AND c.pid = coalesce(p.pid, s.pid))))
 ORDER BY q.name
$$;

REVOKE ALL ON FUNCTION queen.verify_summaries(uuid, text) FROM PUBLIC;
