-- Part of blocking_transactions: lists the open transactions that hold messages whose lease has ended.
--
-- Result: transaction is an xid.
-- Errors: None.
-- Example: SELECT queen.overdue_leases();
-- Tables: queen.ready, queen.cursor, queen.delivery (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.overdue_leases()
    RETURNS TABLE (transaction bigint, queue text, consumer_group text)
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 10
    AS 'MODULE_PATHNAME', 'queen_overdue_leases';

REVOKE ALL ON FUNCTION queen.overdue_leases() FROM PUBLIC;
