-- Returns how many messages a call of seek would deliver again, and how many it would skip. Changes nothing.
--
-- It takes no allow_skip, and sends the warnings of a call that has it.
--
-- Arguments: The same as in queen.seek.
-- Result: partitions is the number of partitions in which the group would get other messages than without the call. again is
--         the number of messages that the group has settled, and would get again. skipped is the number of messages that
--         the group has not settled, and would not get any more. A message with a dead letter is settled. With conflation, at
--         most one message of a partition comes again.
-- Errors: The same as in queen.seek with allow_skip.
-- Example: SELECT * FROM queen.seek_preview('orders', 'billing', to_end => true);
-- Tables: queen.partition, queen.segment, queen.trimmed, queen.subscription, queen.cursor, queen.substitute,
--         queen.dead_letter_record (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.seek_preview(
    queue text,
    consumer_group text,
    to_end boolean DEFAULT NULL,
    to_timestamp timestamptz DEFAULT NULL,
    partition text DEFAULT NULL,
    OUT partitions bigint, OUT again bigint, OUT skipped bigint
)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 10000
    AS 'MODULE_PATHNAME', 'queen_seek_preview';

REVOKE ALL ON FUNCTION queen.seek_preview(text, text, boolean, timestamptz, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.seek_preview(text, text, boolean, timestamptz, text) TO queen_viewer, queen_sidecar, queen_service;
