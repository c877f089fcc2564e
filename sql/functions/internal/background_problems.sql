-- Part of status: returns what keeps housekeeping, scheduled messages and replays from running.
--
-- Result: One row for each problem. kind is held_back or no_worker_slot, and problem gives the cause and the remedy.
-- Example: SELECT * FROM queen.background_problems();
-- Tables: Those of queen.hold_reason.
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.background_problems()
    RETURNS TABLE (kind text, problem text)
    LANGUAGE c VOLATILE PARALLEL UNSAFE ROWS 1
    AS 'MODULE_PATHNAME', 'queen_background_problems';

REVOKE ALL ON FUNCTION queen.background_problems() FROM PUBLIC;
