-- Counts the dead letters that match a filter.
--
-- The result is exact. The cost of the call depends on the number of different kinds of failures, not on the number of
-- dead letters.
--
-- Arguments:
--   queue           Count only dead letters of this queue.
--   consumer_group  Count only dead letters of this consumer group.
--   failure_class   Count only dead letters of this class.
--   error_code      Count only dead letters with this code. An empty text means dead letters without a code.
--   fingerprint     Count only dead letters with this fingerprint.
--   status          Count only dead letters with this status. all means every status; NULL means pending and approved.
--                   blocking means those that block their key, which the call checks one by one.
-- Errors: 22023 (unknown class or status).
-- Example: SELECT queen.dlq_count('orders', failure_class => 'transient');
-- Tables: queen.dlq_tally (read; its rows are merged if there are many).
-- Locks: The call never waits for a lock.
-- Read-only: yes
CREATE FUNCTION queen.dlq_count(
    queue text DEFAULT NULL,
    consumer_group text DEFAULT NULL,
    failure_class text DEFAULT NULL,
    error_code text DEFAULT NULL,
    fingerprint text DEFAULT NULL,
    status text DEFAULT NULL
)
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_count';

REVOKE ALL ON FUNCTION queen.dlq_count(text, text, text, text, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_count(text, text, text, text, text, text) TO queen_viewer, queen_sidecar, queen_service;
