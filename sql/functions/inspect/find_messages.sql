-- Finds stored messages by their transaction id or message id, in all partitions. messages_at returns the messages.
--
-- It looks first in the partition that a message id points to, then in those that were just written, and then in the
-- others, newest first. Any of them may have the text as a transaction id, so that last step takes longer with many keys.
--
-- Arguments:
--   id        Transaction id or message id. It is also found with outer spaces, and a UUID in any spelling.
--   queue     Search only this queue.
--   max_rows  Return at most this many messages, the newest ones.
--   max_ms    Stop after this many milliseconds.
-- Result: partition_ids and offsets of the messages, for queen.messages_at. complete is false if the time was not enough for
--         all partitions.
-- Errors: 22023 (negative max_rows or max_ms); QN011 (damaged segment); QN012 (unknown segment format).
-- Example: SELECT m.* FROM queen.find_messages('order-1') f, queen.messages_at(f.partition_ids, f.offsets) m;
-- Tables: queen.queue, queen.partition, queen.partition_summary, queen.transaction_id, queen.segment, queen.trimmed (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.find_messages('a');
CREATE FUNCTION queen.find_messages(
    id text,
    queue text DEFAULT NULL,
    max_rows int DEFAULT 20,
    max_ms int DEFAULT 2000,
    OUT partition_ids uuid[], OUT offsets bigint[], OUT complete boolean
)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100000
    AS 'MODULE_PATHNAME', 'queen_find_messages';

REVOKE ALL ON FUNCTION queen.find_messages(text, text, int, int) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.find_messages(text, text, int, int) TO queen_viewer, queen_sidecar;
