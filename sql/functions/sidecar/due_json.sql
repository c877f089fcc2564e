-- Returns in how many milliseconds a pop may find a message, for each [queue, consumer_group] or [queue, consumer_group, partition].
--
-- Some messages become available only because time passes, for example when a lease expires, and queen.wait_changes
-- does not report them, because it reports only commits. The function reserves no messages, so another consumer may
-- receive a message first.
--
-- Arguments:
--   watches  A JSON array of [queue, consumer_group] or [queue, consumer_group, partition]. A consumer_group of null
--            means __QUEUE_MODE__; a partition of null means any partition.
-- Result: A JSON array with one element for each watch, in order. 0 means that a pop may find a message now, or that
--         the function cannot exclude it. A number n means that no message will be available in the next n
--         milliseconds, so ask again after this time. null means that no message will become available without a
--         commit, or that the partition does not exist. If the queue or the group does not exist, the result is 0,
--         because the next pop creates it.
-- Errors: 22023 (watches is NULL or not such an array).
-- Example: SELECT queen.due_json('[["orders", "billing"], ["orders", "billing", "eu"]]');
-- Tables: queen.queue, queen.subscription, queen.ready, queen.partition, queen.cursor, queen.segment, queen.trimmed
--         (read); queen.group_activity (written, unless the transaction is read-only).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.due_json(watches text)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_due_json';

REVOKE ALL ON FUNCTION queen.due_json(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.due_json(text) TO queen_sidecar;
