-- Part of blocking_transactions: returns when the oldest lease of any tenant began that has not ended, or NULL.
--
-- Errors: None.
-- Example: SELECT queen.oldest_live_lease();
-- Tables: queen.ready, queen.cursor, queen.delivery (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.oldest_live_lease()
    RETURNS timestamptz
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_oldest_live_lease';

REVOKE ALL ON FUNCTION queen.oldest_live_lease() FROM PUBLIC;
