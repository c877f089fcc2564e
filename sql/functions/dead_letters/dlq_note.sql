-- Adds a note to a failure that dead letters have in common, for other people who work on it. dlq_failures_v2 returns it.
--
-- The function queen.dlq_failures_v2 returns the newest note of each failure. The audit log keeps all notes.
--
-- Arguments:
--   queue           Queue of the dead letters.
--   consumer_group  Consumer group of the dead letters.
--   fingerprint     Fingerprint of the failure.
--   note            The note, at most 2000 characters. An empty note removes the last one.
-- Errors: QN027 (there is no dead letter with this queue, consumer group and fingerprint); 22023 (note is NULL or too long).
-- Example: SELECT queen.dlq_note(queue, consumer_group, fingerprint, 'looking into it') FROM queen.dlq_failures_v2() LIMIT 1;
-- Tables: queen.dlq_tally (read); queen.dlq_event (written).
-- Locks: None.
-- Read-only: no
-- Test: SELECT queen.dlq_note('orders', 'billing', 'f', 'n');
CREATE FUNCTION queen.dlq_note(queue text, consumer_group text, fingerprint text, note text)
    RETURNS void
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    me constant uuid := queen.current_tenant();
BEGIN
    PERFORM queen.check_size('queue', octet_length($1)),
            queen.check_size('consumer_group', octet_length($2)),
            queen.check_size('fingerprint', octet_length($3));
    IF note IS NULL THEN
        RAISE EXCEPTION 'note must not be NULL' USING ERRCODE = '22023';
    END IF;
    -- Each list of failures repeats the note.
    PERFORM queen.check_note('note', note, copies => NULL);
    IF NOT EXISTS (SELECT FROM queen.dlq_tally t
                    WHERE t.tenant = me AND t.queue = $1 AND t.consumer_group = $2 AND t.fingerprint = $3) THEN
        RAISE EXCEPTION 'no dead letter has this queue, consumer group and fingerprint' USING ERRCODE = 'QN027';
    END IF;
    INSERT INTO queen.dlq_event (tenant, actor, action, queue, consumer_group, detail)
    VALUES (me, queen.actor(), 'failure_noted', $1, $2, jsonb_build_object('fingerprint', $3, 'note', btrim(note)));
END
$$;

REVOKE ALL ON FUNCTION queen.dlq_note(text, text, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_note(text, text, text, text) TO queen_operator, queen_sidecar;
