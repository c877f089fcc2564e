-- Older function (use dlq_list_v2): lists dead letters, but cannot select one key.
-- Unlike its successor, it works on a router.
--
-- Arguments: The same as in queen.dlq_list_v2, without partition.
-- Result: As in queen.dlq_list_v2.
-- Errors: Those of queen.dlq_list_v2.
-- Example: SELECT queue, failure_class, error_code, error, page_cursor FROM queen.dlq_list('orders', failure_class => 'poison');
-- Tables: queen.dlq_tally (read; its rows are merged if there are many); queen.dead_letter_record (read).
-- Locks: The call never waits for a lock.
-- Read-only: yes
CREATE FUNCTION queen.dlq_list(
    queue text DEFAULT NULL,
    consumer_group text DEFAULT NULL,
    failure_class text DEFAULT NULL,
    error_code text DEFAULT NULL,
    fingerprint text DEFAULT NULL,
    status text DEFAULT NULL,
    "from" timestamptz DEFAULT NULL,
    "to" timestamptz DEFAULT NULL,
    after text DEFAULT NULL,
    max_rows int DEFAULT 100,
    redacted boolean DEFAULT false
)
    RETURNS SETOF queen.dead_letter
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_dlq_list';

REVOKE ALL ON FUNCTION queen.dlq_list(text, text, text, text, text, text, timestamptz, timestamptz, text, int, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_list(text, text, text, text, text, text, timestamptz, timestamptz, text, int, boolean) TO queen_viewer, queen_sidecar, queen_service;
