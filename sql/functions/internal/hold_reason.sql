-- Part of background work: looks for signs of a restore or of a logical subscription.
--
-- The function is VOLATILE so that it sees each COPY that has committed before the caller got its lock.
--
-- Result: No row, or one. sign is subscription (subject is its name), tables (subject lists those that a restore has not
--         loaded yet), sequence (subject is one that is behind the stored ids) or session (subject is its process id).
-- Example: SELECT * FROM queen.hold_reason();
-- Tables: queen.restored_table, queen.queue, queen.partition, queen.subscription, queen.dlq_event, queen.cursor,
--         queen.parallel_cursor, queen.delivery, pg_stat_activity (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.hold_reason()
    RETURNS TABLE (sign text, subject text)
    LANGUAGE plpgsql VOLATILE ROWS 1
    SET search_path = pg_catalog, pg_temp
    SET enable_seqscan = off
    SET jit = off
    AS $$
BEGIN
    RETURN QUERY
    SELECT 'subscription', s.subname::text
      FROM pg_subscription_rel r
      JOIN pg_subscription s ON s.oid = r.srsubid
     WHERE (SELECT c.relnamespace FROM pg_class c WHERE c.oid = r.srrelid) = 'queen'::regnamespace
     LIMIT 1;
    IF FOUND THEN
        RETURN;
    END IF;

    -- A dump has the tables of the release that wrote it. So expect a release's tables only if one of them, or a later one,
    -- has been loaded.
    RETURN QUERY
    WITH dumped AS (
        SELECT r.release, t.name, t.name IN (SELECT l.name FROM queen.restored_table l) AS is_loaded
          FROM (VALUES @AWAITED_TABLES@) r(release, names)
         CROSS JOIN unnest(r.names) t(name))
    SELECT 'tables', string_agg(d.name, ', ' ORDER BY d.name COLLATE "C")
      FROM dumped d
     WHERE NOT d.is_loaded AND d.release <= (SELECT max(l.release) FROM dumped l WHERE l.is_loaded)
    HAVING count(*) > 0;
    IF FOUND THEN
        RETURN;
    END IF;

    -- A restore sets the sequences last, and loads the positions of groups before any table that has a sequence.
    RETURN QUERY
    SELECT 'sequence', 'queue_qid_seq' FROM queen.queue_qid_seq s
     WHERE s.last_value + s.is_called::int <= (SELECT max(t.qid) FROM queen.queue t)
     UNION ALL
    SELECT 'sequence', 'partition_pid_seq' FROM queen.partition_pid_seq s
     WHERE s.last_value + s.is_called::int <= (SELECT max(t.pid) FROM queen.partition t)
     UNION ALL
    SELECT 'sequence', 'dlq_event_seq_seq' FROM queen.dlq_event_seq_seq s
     WHERE s.last_value + s.is_called::int <= (SELECT max(t.seq) FROM queen.dlq_event t)
     UNION ALL
    SELECT 'sequence', 'subscription_gid_seq' FROM queen.subscription_gid_seq s
     WHERE CASE WHEN s.is_called THEN s.last_value < (SELECT max(t.gid) FROM queen.subscription t)
                ELSE EXISTS (SELECT FROM queen.subscription t WHERE t.gid >= s.last_value)
                  OR EXISTS (SELECT FROM queen.cursor t WHERE t.gid >= s.last_value)
                  OR EXISTS (SELECT FROM queen.parallel_cursor t WHERE t.gid >= s.last_value)
                  OR EXISTS (SELECT FROM queen.delivery t WHERE t.gid >= s.last_value) END
     LIMIT 1;
    IF FOUND THEN
        RETURN;
    END IF;

    -- A restore that fires no trigger shows in the last statement of its session. Where queues are in use, that counts only
    -- briefly, because an administrator may have left the session open, and a pg_restore may be one of other tables.
    PERFORM pg_stat_clear_snapshot();
    RETURN QUERY
    SELECT 'session', a.pid::text
      FROM pg_stat_get_activity(NULL) a, queen.queue_qid_seq s
     WHERE CASE WHEN a.application_name = 'pg_restore' AND NOT s.is_called THEN true
                WHEN a.query !~ ('^(INSERT INTO|COPY|ALTER TABLE) "?queen"?[.][^ ]+ +([(][^)]*[)] )?'
                                 '(VALUES|OVERRIDING SYSTEM VALUE|FROM stdin|(DIS|EN)ABLE TRIGGER ALL)') THEN false
                ELSE a.application_name = 'pg_restore' OR NOT s.is_called OR a.state = 'active'
                     OR a.state_change > clock_timestamp() - interval '30 seconds' END
       AND a.pid <> pg_backend_pid() AND a.datid = (SELECT d.oid FROM pg_database d WHERE d.datname = current_database())
       -- Any login can choose its name, or send a statement that fails.
       AND (has_table_privilege(a.usesysid, 'queen.segment', 'INSERT')
            OR pg_has_role(a.usesysid, (SELECT e.extowner FROM pg_extension e WHERE e.extname = 'queen'), 'MEMBER'))
     LIMIT 1;
END
$$;

REVOKE ALL ON FUNCTION queen.hold_reason() FROM PUBLIC;
