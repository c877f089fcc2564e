-- Part of the table setup_event: refuses to delete an entry that has not arrived in the table dlq_event.
--
-- Errors: 42501.
-- Example: DELETE FROM queen.setup_event;  -- is refused
-- Tables: queen.dlq_event (read).
-- Locks: None.
CREATE FUNCTION queen.setup_event_moved()
    RETURNS trigger
    LANGUAGE plpgsql
    SET search_path = pg_catalog, pg_temp
    AS $$
BEGIN
    IF EXISTS (SELECT FROM deleted d WHERE NOT EXISTS (
               SELECT FROM queen.dlq_event e WHERE (e.tenant, e.at, e.action, e.detail) = (d.tenant, d.at, d.action, d.detail))) THEN
        RAISE EXCEPTION 'the audit log of dead letters is append-only' USING ERRCODE = 'insufficient_privilege';
    END IF;
    RETURN NULL;
END
$$;

REVOKE ALL ON FUNCTION queen.setup_event_moved() FROM PUBLIC;

CREATE TRIGGER setup_event_moved AFTER DELETE ON queen.setup_event REFERENCING OLD TABLE AS deleted
    FOR EACH STATEMENT EXECUTE FUNCTION queen.setup_event_moved();
CREATE TRIGGER setup_event_unchanged BEFORE UPDATE ON queen.setup_event
    FOR EACH STATEMENT EXECUTE FUNCTION queen.dlq_event_refuse();
ALTER TABLE queen.setup_event ENABLE ALWAYS TRIGGER setup_event_moved, ENABLE ALWAYS TRIGGER setup_event_unchanged;
