-- Lists which encryption keys this database still needs, and for what, over all tenants.
--
-- It decrypts everything that is stored, as of one instant, while pushes, pops and acks continue. It shows the queues of all
-- tenants, so only a superuser may call it, and those to whom one grants that. See docs/guides/operate.md#rotate-a-key.
--
-- Result: One row for each key, queue and place. key_id is NULL for values that no configured key decrypts. place is
--         messages, scheduled messages, schedules, dead letters, closed dead letters (replayed or discarded), planned
--         repairs, last jobs of flows, results, progress reports or trace events. A WARNING says if a prepared transaction
--         may hold more.
-- Errors: QN010 (the keys are invalid); QN011, QN012 (a segment is damaged, or has an unknown format; see queen.verify).
-- Example: SELECT key_id, queue, place, count FROM queen.needed_keys();
-- Tables: queen.segment, queen.timer, queen.dead_letter_record, queen.replay_plan, queen.flow, queen.job_value, queen.trace (read).
-- Locks: None.
CREATE FUNCTION queen.needed_keys()
    RETURNS TABLE (key_id text, tenant uuid, queue text, place text, count bigint)
    LANGUAGE plpgsql STABLE SECURITY DEFINER PARALLEL UNSAFE COST 100000 ROWS 10
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
BEGIN
    IF EXISTS (SELECT FROM pg_prepared_xacts x WHERE x.database = current_database()) THEN
        RAISE WARNING 'the list lacks what prepared transactions have stored' USING HINT = 'Call it again when they have ended.';
    END IF;
    RETURN QUERY
    SELECT k.key_id, v.tenant, v.queue COLLATE "default", v.place, sum(k.payloads)::bigint
      FROM queen.encryptable_value v CROSS JOIN LATERAL queen.keys_of(v.value, v.is_encrypted) k
     GROUP BY 1, 2, 3, 4 ORDER BY 1 NULLS FIRST, 2, 3, 4;
END
$$;

REVOKE ALL ON FUNCTION queen.needed_keys() FROM PUBLIC;
