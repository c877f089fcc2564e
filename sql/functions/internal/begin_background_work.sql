-- Part of record_counts: returns whether background work may run in this transaction.
--
-- Result: false during a restore, and on a logical subscriber.
-- Example: SELECT queen.begin_background_work();
-- Tables: Those of queen.hold_reason.
-- Locks: After true, a restore waits until the transaction ends.
CREATE FUNCTION queen.begin_background_work()
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_begin_background_work';

REVOKE ALL ON FUNCTION queen.begin_background_work() FROM PUBLIC;
