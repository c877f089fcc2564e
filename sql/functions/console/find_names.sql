-- Finds queues, consumer groups and partitions whose names begin with a text.
--
-- Arguments:
--   prefix    The beginning of the name. Upper and lower case are the same, except for partitions.
--   max_rows  Return at most this many names of each kind.
-- Result: {"queues": [name], "groups": [{"queue", "group"}], "partitions": [{"queue", "partition", "partitionId"}]}, sorted by
--         name.
-- Example: SELECT queen.find_names('ord');
-- Tables: queen.queue, queen.subscription, queen.partition (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.find_names(prefix text, max_rows int DEFAULT 5)
    RETURNS json
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
    SELECT queen.check_size('prefix', octet_length($1));
    -- No name has more than 255 characters, so the rest of a prefix need not be converted for each of them.
    WITH own AS MATERIALIZED (SELECT q.qid, q.name FROM queen.queue q WHERE q.tenant = queen.current_tenant())
    SELECT json_build_object(
               'queues', (SELECT coalesce(json_agg(f.name ORDER BY f.name), '[]')
                            FROM (SELECT q.name FROM own q WHERE starts_with(lower(q.name), lower(left($1, 256)))
                                   ORDER BY q.name LIMIT $2) f),
               'groups', (SELECT coalesce(json_agg(json_build_object('queue', f.queue, 'group', f.name) ORDER BY f.name, f.queue), '[]')
                            FROM (SELECT q.name AS queue, s.name FROM own q JOIN queen.subscription s ON s.qid = q.qid
                                   WHERE starts_with(lower(s.name), lower(left($1, 256))) ORDER BY s.name, q.name LIMIT $2) f),
               'partitions', (SELECT coalesce(json_agg(json_build_object('queue', f.queue, 'partition', f.name, 'partitionId', f.partition_id)
                                                       ORDER BY f.name, f.queue), '[]')
                                FROM (SELECT q.name AS queue, p.name, p.partition_id
                                        FROM own q
                                       -- The last character of Unicode ends the range, so that the index finds the names.
                                       CROSS JOIN LATERAL (SELECT p.name, p.partition_id FROM queen.partition p
                                                            WHERE p.qid = q.qid AND p.name >= $1 AND p.name < $1 || chr(1114111)
                                                            ORDER BY p.name LIMIT $2) p
                                       ORDER BY p.name, q.name LIMIT $2) f))
$$;

REVOKE ALL ON FUNCTION queen.find_names(text, int) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.find_names(text, int) TO queen_viewer, queen_sidecar;
