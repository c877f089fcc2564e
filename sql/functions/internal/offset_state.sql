-- Part of other functions: returns what one consumer group has done with one offset.
--
-- A comparison with the group's position does not tell that, because messages can be settled out of order.
-- The function always sees the latest committed state. Its caller checks the tenant.
--
-- Arguments:
--   gid        Internal id of the consumer group.
--   pid        Internal id of the partition.
--   at_offset  Offset of the message.
-- Result: All columns are NULL if there is no such group or partition. state is one of:
--         - processed: it is settled. While it is stored, outcome, ended_by and ended_at say how, as in queen.job_result.
--         - in_progress: it is leased up to the time in until.
--         - resting: it waits for the end of a pause, at the time in until.
--         - waiting: it waits for a consumer.
--         - blocked: it waits behind the open dead letter of its key.
--         - removed: retention removed it before the group had settled it.
-- Example: SELECT state FROM queen.offset_state(1, 1, 0);
-- Tables: Those of job_result.
-- Locks: None.
CREATE FUNCTION queen.offset_state(gid bigint, pid bigint, at_offset bigint, OUT state text, OUT until timestamptz,
                                   OUT outcome text, OUT ended_by text, OUT ended_at timestamptz)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_offset_state';

REVOKE ALL ON FUNCTION queen.offset_state(bigint, bigint, bigint) FROM PUBLIC;
