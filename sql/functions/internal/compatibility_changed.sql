-- Part of the table compatible_release: tells all sessions that it has changed.
--
-- The trigger also fires for a row that a restore or logical replication brings.
--
-- Errors: None.
-- Example: SELECT queen.use_defaults();  -- fires the trigger
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.compatibility_changed()
    RETURNS trigger
    LANGUAGE c
    AS 'MODULE_PATHNAME', 'queen_compatibility_changed';

REVOKE ALL ON FUNCTION queen.compatibility_changed() FROM PUBLIC;

CREATE TRIGGER compatibility_changed AFTER INSERT OR UPDATE OR DELETE ON queen.compatible_release
    FOR EACH ROW EXECUTE FUNCTION queen.compatibility_changed();
ALTER TABLE queen.compatible_release ENABLE ALWAYS TRIGGER compatibility_changed;
