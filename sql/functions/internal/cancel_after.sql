-- Part of a router's logins: cancels the running statement after a time. Returns whether the time of the last call has run out.
--
-- Arguments:
--   seconds  0 only ends the last call's timer.
-- Example: SELECT queen.cancel_after(0);
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.cancel_after(seconds int)
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_cancel_after';

REVOKE ALL ON FUNCTION queen.cancel_after(int) FROM PUBLIC;
