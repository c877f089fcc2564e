-- Returns how a stored message has ended, for each group that has settled it. The columns are those of queen.job_result.
--
-- Arguments:
--   partition_id  Partition of the message.
--   at_offset     Offset of the message.
-- Example: SELECT o.* FROM queen.partitions p, queen.message_outcomes(p.partition_id, 0) o WHERE p.queue = 'orders';
-- Tables: Those of job_result.
-- Locks: None.
-- Read-only: yes
-- Inherits: message_groups since 0.3.0
-- Test: SELECT queen.message_outcomes(:id, 0);
CREATE FUNCTION queen.message_outcomes(partition_id uuid, at_offset bigint)
    RETURNS TABLE (consumer_group text, outcome text, ended_by text, ended_at timestamptz)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100 ROWS 1
    AS 'MODULE_PATHNAME', 'queen_message_outcomes';

REVOKE ALL ON FUNCTION queen.message_outcomes(uuid, bigint) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.message_outcomes(uuid, bigint) TO queen_viewer, queen_sidecar;
