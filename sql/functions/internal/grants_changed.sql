-- Part of the table queue_grant: tells all sessions that it has changed.
--
-- The trigger also fires for a row that a restore or logical replication brings.
--
-- Errors: None.
-- Example: SELECT queen.grant('push', 'mail.*', 'queen_service');  -- fires the trigger
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.grants_changed()
    RETURNS trigger
    LANGUAGE c
    AS 'MODULE_PATHNAME', 'queen_grants_changed';

REVOKE ALL ON FUNCTION queen.grants_changed() FROM PUBLIC;

CREATE TRIGGER grants_changed AFTER INSERT OR UPDATE OR DELETE ON queen.queue_grant
    FOR EACH ROW EXECUTE FUNCTION queen.grants_changed();
ALTER TABLE queen.queue_grant ENABLE ALWAYS TRIGGER grants_changed;
