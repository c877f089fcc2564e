-- Part of message_life and key_history: returns the open dead letter that blocks a key for a group, or NULL.
--
-- Arguments:
--   gid  The group.
--   pid  The key's partition.
-- Example: SELECT queen.blocking_dead_letter(1, 1);
-- Tables: queen.cursor, queen.dead_letter_record (read).
-- Locks: None.
CREATE FUNCTION queen.blocking_dead_letter(gid bigint, pid bigint)
    RETURNS uuid
    LANGUAGE sql STABLE
    SET search_path = pg_catalog, pg_temp
    AS $$
    SELECT d.id FROM queen.dead_letter_record d
     WHERE d.id = (SELECT c.blocked_by FROM queen.cursor c WHERE c.gid = $1 AND c.pid = $2 ORDER BY c.seq DESC LIMIT 1)
       AND d.status IN ('pending', 'approved')
$$;

REVOKE ALL ON FUNCTION queen.blocking_dead_letter(bigint, bigint) FROM PUBLIC;
