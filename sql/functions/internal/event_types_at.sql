-- Part of key_history: returns the types of stored events.
--
-- Arguments:
--   partition_id  Partition of the events.
--   offsets       Their offsets.
--   redacted      If true, redact a type as the queue's payloads, unless a subscriber has declared it.
-- Example: SELECT t.* FROM queen.partitions p, queen.event_types_at(p.partition_id, '{0}', true) t;
-- Tables: Those of messages_at; queen.event_type (read).
-- Locks: None.
CREATE FUNCTION queen.event_types_at(partition_id uuid, offsets bigint[], redacted boolean)
    RETURNS TABLE (at_offset bigint, event_type text)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 1000 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_event_types_at';

REVOKE ALL ON FUNCTION queen.event_types_at(uuid, bigint[], boolean) FROM PUBLIC;
