-- Part of dlq_plan: says what groups will repeat or lack if these dead letters are replayed.
--
-- Arguments:
--   ids           The dead letters.
--   to_queue      The plan's destination, or NULL.
--   to_partition  The same for the partition.
--   group_queues  The queues in which only the group that has failed gets a replay.
--   repair        The corrected payload, or NULL.
-- Result: A list of warnings.
-- Errors: QN002 (the failed group ignores the type of the repair).
-- Example: SELECT queen.replay_gaps('{}', NULL, NULL, NULL, NULL);
-- Tables: queen.dead_letter_record, queen.subscription, queen.cursor, queen.trimmed, queen.event_type (read).
-- Locks: None.
CREATE FUNCTION queen.replay_gaps(ids uuid[], to_queue text, to_partition text, group_queues text[], repair json)
    RETURNS jsonb
    LANGUAGE c STABLE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_replay_gaps';

REVOKE ALL ON FUNCTION queen.replay_gaps(uuid[], text, text, text[], json) FROM PUBLIC;
