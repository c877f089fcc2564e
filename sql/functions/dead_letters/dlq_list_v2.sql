-- Lists dead letters as dlq_list does, and can select one key.
--
-- Arguments:
--   queue           The same as in queen.dlq_list.
--   consumer_group  The same as in queen.dlq_list.
--   failure_class   The same as in queen.dlq_list.
--   error_code      The same as in queen.dlq_list.
--   fingerprint     The same as in queen.dlq_list.
--   status          The same as in queen.dlq_list.
--   from            The same as in queen.dlq_list.
--   to              The same as in queen.dlq_list.
--   after           The same as in queen.dlq_list.
--   max_rows        The same as in queen.dlq_list.
--   redacted        The same as in queen.dlq_list.
--   partition       Only dead letters of this key, which is the exact name of their partition. NULL means all keys.
-- Result: As in queen.dlq_list.
-- Errors: Those of queen.dlq_list.
-- Example: SELECT failed_at, error FROM queen.dlq_list_v2('orders', partition => 'Default');
-- Tables: Those of queen.dlq_list.
-- Locks: The call never waits for a lock.
-- Read-only: yes
-- Router: refused; call it on the queue's shard
-- Inherits: dlq_list since 0.6.0
CREATE FUNCTION queen.dlq_list_v2(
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
    redacted boolean DEFAULT false,
    partition text DEFAULT NULL
)
    RETURNS SETOF queen.dead_letter
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_dlq_list_v2';

REVOKE ALL ON FUNCTION queen.dlq_list_v2(text, text, text, text, text, text, timestamptz, timestamptz, text, int, boolean, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_list_v2(text, text, text, text, text, text, timestamptz, timestamptz, text, int, boolean, text) TO queen_viewer, queen_sidecar, queen_service;
