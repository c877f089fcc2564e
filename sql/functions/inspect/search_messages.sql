-- Searches payloads with a JSON path for a limited time, newest messages first. messages_at returns the messages.
--
-- Arguments:
--   condition  Find messages for which the first result of this JSON path is neither missing nor false nor null.
--   queue      Search only this queue.
--   partition  Search only partitions with this name.
--   "from"     Search only messages stored at or after this time.
--   "to"       Search only messages stored before this time.
--   status     Search only messages with this status, as in queen.messages.
--   after      Continue a search: the value of next from the previous call, or the page_cursor of a message.
--   max_rows   Stop after this many matching messages.
--   max_ms     Stop after this many milliseconds. The limit applies between messages, so a slow condition can exceed it.
--   redacted   If true, search the payloads as queen.messages returns them with redacted => true.
-- Result: partition_ids and offsets of the matching messages, newest first, for queen.messages_at. searched is the number of
--         messages that the call has read, and back the time at which the last of them was stored (NULL if there was none).
--         next is NULL if the search has reached the last message.
-- Errors: 22023 (condition never reads the payload and is neither true nor false; unknown status, invalid after, or
--         negative max_rows or max_ms; condition has more than two **, or exceeds another limit of a JSON path);
--         QN011 (damaged segment); QN012 (unknown segment format).
-- Example: SELECT m.* FROM queen.search_messages('$.id == 1', 'orders') s, queen.messages_at(s.partition_ids, s.offsets) m;
-- Tables: The same as in queen.messages.
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.search_messages('$');
CREATE FUNCTION queen.search_messages(
    condition jsonpath,
    queue text DEFAULT NULL,
    partition text DEFAULT NULL,
    "from" timestamptz DEFAULT NULL,
    "to" timestamptz DEFAULT NULL,
    status text DEFAULT NULL,
    after text DEFAULT NULL,
    max_rows int DEFAULT 100,
    max_ms int DEFAULT 1000,
    redacted boolean DEFAULT false,
    OUT partition_ids uuid[], OUT offsets bigint[], OUT searched bigint, OUT back timestamptz, OUT next text
)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100000
    AS 'MODULE_PATHNAME', 'queen_search_messages';

REVOKE ALL ON FUNCTION queen.search_messages(jsonpath, text, text, timestamptz, timestamptz, text, text, int, int, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.search_messages(jsonpath, text, text, timestamptz, timestamptz, text, text, int, int, boolean) TO queen_viewer, queen_sidecar;
