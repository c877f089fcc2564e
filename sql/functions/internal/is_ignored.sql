-- Part of message_endings: tells whether a group has ignored a settled event because of its type.
--
-- Arguments:
--   gid        The group.
--   pid        The partition.
--   at_offset  Offset of the event.
-- Example: SELECT queen.is_ignored(1, 1, 0);
-- Tables: queen.ignored_event (read).
-- Locks: None.
CREATE FUNCTION queen.is_ignored(gid bigint, pid bigint, at_offset bigint)
    RETURNS boolean
    LANGUAGE c STABLE PARALLEL UNSAFE COST 10
    AS 'MODULE_PATHNAME', 'queen_is_ignored';

REVOKE ALL ON FUNCTION queen.is_ignored(bigint, bigint, bigint) FROM PUBLIC;
