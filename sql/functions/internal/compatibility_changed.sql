-- queen.compatibility_changed: makes all sessions read queen.compatible_release again after the commit. Internal: only
-- the trigger of that table calls this function.
--
-- The trigger also fires for a row that a restore or logical replication brings.
--
-- Errors: None.
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.compatibility_changed()
    RETURNS trigger
    LANGUAGE c
    AS 'MODULE_PATHNAME', 'queen_compatibility_changed';

COMMENT ON FUNCTION queen.compatibility_changed() IS
'Part of the table compatible_release: tells all sessions that it has changed.
Example: SELECT queen.set_compatibility(NULL);  -- fires the trigger';
REVOKE ALL ON FUNCTION queen.compatibility_changed() FROM PUBLIC;

CREATE TRIGGER compatibility_changed AFTER INSERT OR UPDATE OR DELETE ON queen.compatible_release
    FOR EACH ROW EXECUTE FUNCTION queen.compatibility_changed();
ALTER TABLE queen.compatible_release ENABLE ALWAYS TRIGGER compatibility_changed;
