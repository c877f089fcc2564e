-- Part of the table dlq_event: refuses to change entries of the audit log, or to delete any but expired ones.
--
-- The trigger also affects the extension's owner and functions, and fires even if session_replication_role is replica.
-- Only a superuser can drop the trigger. With queen.audit_log_days, the trigger in may_expire.sql decides about each row.
--
-- Errors: 42501.
-- Example: DELETE FROM queen.dlq_event;  -- is refused
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.dlq_event_refuse()
    RETURNS trigger
    LANGUAGE plpgsql
    SET search_path = pg_catalog, pg_temp
    AS $$BEGIN IF (TG_OP, TG_LEVEL) = ('DELETE', 'STATEMENT') AND current_setting('queen.audit_log_days', true) <> '0'
                  AND current_setting('session_replication_role') <> 'replica' THEN RETURN NULL; END IF;
    RAISE EXCEPTION 'the audit log of dead letters is append-only' USING ERRCODE = 'insufficient_privilege';
END
$$;

REVOKE ALL ON FUNCTION queen.dlq_event_refuse() FROM PUBLIC;

CREATE TRIGGER dlq_event_append_only BEFORE UPDATE OR DELETE OR TRUNCATE ON queen.dlq_event
    FOR EACH STATEMENT EXECUTE FUNCTION queen.dlq_event_refuse();
ALTER TABLE queen.dlq_event ENABLE ALWAYS TRIGGER dlq_event_append_only;
