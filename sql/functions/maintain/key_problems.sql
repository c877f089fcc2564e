-- Returns why the encryption keys cannot be used, for example because the key file is malformed, or lacks the key of a schedule.
--
-- Result: One row with the kind invalid_keys and the cause, which never contains a key. No row if the keys are valid,
--         or none are configured.
-- Errors: None.
-- Example: SELECT * FROM queen.key_problems();
-- Tables: queen.timer (read).
-- Locks: None.
CREATE FUNCTION queen.key_problems()
    RETURNS TABLE (kind text, problem text)
    LANGUAGE c STABLE PARALLEL UNSAFE ROWS 1
    AS 'MODULE_PATHNAME', 'queen_key_problems';

REVOKE ALL ON FUNCTION queen.key_problems() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.key_problems() TO queen_viewer, queen_sidecar;
