-- Part of the filters of dead letters: returns the ids of the partitions with a name.
--
-- Dead letters have an index on this id, but none on the name. A partition stays as long as it has a dead letter.
-- Releases before 0.3.0 did not keep it, so the function also reads the dead letters of that time.
--
-- Arguments:
--   of_tenant  Tenant of the partitions.
--   queue      Only this queue. NULL means all queues.
--   partition  The name.
-- Example: SELECT queen.partitions_named(queen.current_tenant(), 'orders', 'Default');
-- Tables: queen.queue, queen.partition, queen.version_history, queen.dead_letter_record (read).
-- Locks: None.
CREATE FUNCTION queen.partitions_named(of_tenant uuid, queue text, partition text)
    RETURNS uuid[]
    LANGUAGE sql STABLE
    SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off
    SET jit = off
    AS $$
    SELECT ARRAY(SELECT p.partition_id
                   FROM queen.queue q
                  CROSS JOIN LATERAL (SELECT w.partition_id FROM queen.partition w WHERE w.qid = q.qid AND w.name = $3 OFFSET 0) p
                  WHERE q.tenant = $1 AND ($2 IS NULL OR q.name = $2)
                  UNION
                 SELECT r.partition_id FROM queen.dead_letter_record r
                  WHERE r.tenant = $1 AND r.partition = $3 AND ($2 IS NULL OR r.queue = $2)
                    AND r.failed_at < (SELECT min(h.at) FROM queen.version_history h WHERE h.version !~ '^0[.][012][.]'))
$$;

REVOKE ALL ON FUNCTION queen.partitions_named(uuid, text, text) FROM PUBLIC;
