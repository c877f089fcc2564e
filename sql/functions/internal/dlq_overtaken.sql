-- Part of other functions: returns dead letters whose group has already processed later messages of the same partition.
--
-- The later messages are those between the dead letter and the last message that the group has settled. Messages that are
-- themselves dead letters of the group are not counted, unless they were replayed. Messages that the group has skipped are
-- counted. The function ignores partitions that the group reads in parallel, because they have no order.
--
-- Arguments:
--   ids  Ids of dead letters.
-- Result: The id of each of these dead letters that has later messages, and their number.
-- Example: SELECT o.later FROM queen.dlq_overtaken(ARRAY(SELECT id FROM queen.dead_letter_record)) o;
-- Tables: queen.dead_letter_record, and those of the view stored_position (read). Reads all dead letters of the
--         partitions, once.
-- Locks: None.
CREATE FUNCTION queen.dlq_overtaken(ids uuid[])
    RETURNS TABLE (id uuid, later bigint)
    LANGUAGE sql STABLE ROWS 1000
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    -- If one partition has nearly all dead letters, the planner expects this of each partition, and would read the whole table.
    SET enable_seqscan = off
    AS $$
    WITH place AS MATERIALIZED (
        SELECT d.partition_id, d.consumer_group, c.committed
          FROM (SELECT DISTINCT r.partition_id, r.consumer_group
                  FROM unnest($1) i(id) JOIN queen.dead_letter_record r ON r.id = i.id) d
         CROSS JOIN LATERAL (SELECT w.passed AS committed FROM queen.stored_position w
                              WHERE w.partition_id = d.partition_id AND w.consumer_group = d.consumer_group
                                AND NOT w.is_parallel OFFSET 0) c),
    dead AS (
        -- Do not join with the ids, because the planner could compare each dead letter with each id.
        SELECT r.id, r.id IN (SELECT unnest($1)) AS is_chosen,
               p.committed - r.at_offset
                     - count(*) FILTER (WHERE r.status <> 'replayed')
                       OVER (PARTITION BY r.partition_id, r.consumer_group ORDER BY r.at_offset DESC
                             ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS later
          FROM place p
         -- OFFSET 0 makes PostgreSQL look up each partition in the index.
         CROSS JOIN LATERAL (SELECT w.id, w.partition_id, w.consumer_group, w.at_offset, w.status FROM queen.dead_letter_record w
                              WHERE w.partition_id = p.partition_id AND w.consumer_group = p.consumer_group OFFSET 0) r
         WHERE r.at_offset <= p.committed)
    SELECT d.id, d.later FROM dead d WHERE d.later > 0 AND d.is_chosen
$$;

REVOKE ALL ON FUNCTION queen.dlq_overtaken(uuid[]) FROM PUBLIC;
