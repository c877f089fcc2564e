-- Returns why the encryption keys cannot be used: the key file is malformed, or lacks a key that something waits for.
--
-- That is the key of a schedule, or one for which a pop or a scheduled message has failed within five minutes. A server that has not
-- preloaded queen knows only the first.
--
-- Result: One row with the kind invalid_keys and the cause, which never contains a key. No row if the keys are valid,
--         or none are configured.
-- Errors: None.
-- Example: SELECT * FROM queen.key_problems();
-- Tables: queen.timer, queen.queue (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: status since 0.2.0
CREATE FUNCTION queen.key_problems()
    RETURNS TABLE (kind text, problem text)
    LANGUAGE c STABLE PARALLEL UNSAFE ROWS 1
    AS 'MODULE_PATHNAME', 'queen_key_problems';

REVOKE ALL ON FUNCTION queen.key_problems() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.key_problems() TO queen_viewer, queen_sidecar;
