-- Returns the messages of a queue that were committed since the last call, without consuming them. messages_at reads them.
--
-- The cost of a call grows with the partitions that were written in about the last minute, or since the previous call. To
-- wait for new messages, call queen.wait or queen.wait_changes between two calls.
--
-- Arguments:
--   queue      Queue name.
--   partition  Return only messages of this partition.
--   after      The value of next from the previous call. NULL returns the newest messages of all.
--   max_rows   Return at most this many messages, the newest ones.
-- Result: partition_ids and offsets of the messages, newest first, for queen.messages_at. skipped is the number of new
--         messages that max_rows has left out. No message is returned twice, and a message is never missed because its
--         transaction took long, up to one day. While a transaction with more than 64 subtransactions (savepoints) runs, new
--         messages are returned only after its end. Successive calls keep the order of each partition: where pushes
--         overlap, a message is returned when those before it have committed or failed.
-- Errors: QN001 (invalid name); QN013 (no such queue); 22023 (invalid after, or negative max_rows).
-- Example: SELECT m.* FROM queen.tail_messages('orders') t, queen.messages_at(t.partition_ids, t.offsets) m;
-- Tables: queen.queue, queen.partition, queen.partition_summary, queen.segment (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.tail_messages('orders');
CREATE FUNCTION queen.tail_messages(
    queue text,
    partition text DEFAULT NULL,
    after text DEFAULT NULL,
    max_rows int DEFAULT 100,
    OUT partition_ids uuid[], OUT offsets bigint[], OUT skipped bigint, OUT next text
)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100000
    AS 'MODULE_PATHNAME', 'queen_tail_messages';

REVOKE ALL ON FUNCTION queen.tail_messages(text, text, text, int) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.tail_messages(text, text, text, int) TO queen_viewer, queen_sidecar;
