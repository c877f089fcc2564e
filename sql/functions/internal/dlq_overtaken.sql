-- Part of other functions: returns the dead letters whose replays would come after newer messages of their key.
--
-- docs/reference/dead-letters.md says which messages count. Dead letters of parallel partitions, and those that block
-- their key, are never overtaken.
--
-- Arguments:
--   ids                Ids of dead letters.
--   in_all_partitions  If true, also check messages without a key, and groups that have turned blocking off.
--   to_queue           Destination of the replays. In another queue, they are new messages.
--   to_partition       The same for the partition.
-- Result: The id of each overtaken dead letter, and the number of newer messages. The partitions share a budget of 10,000
--         messages, beyond which that number is an upper bound.
-- Example: SELECT o.later FROM queen.dlq_overtaken(ARRAY(SELECT id FROM queen.dead_letter_record)) o;
-- Tables: queen.dead_letter_record, queen.cursor, queen.segment, queen.outcome, queen.ignored_event, and those of
--         first_place (read).
-- Locks: None.
CREATE FUNCTION queen.dlq_overtaken(ids uuid[], in_all_partitions boolean DEFAULT false, to_queue text DEFAULT NULL,
                                    to_partition text DEFAULT NULL)
    RETURNS TABLE (id uuid, later bigint)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 1000 ROWS 1000
    AS 'MODULE_PATHNAME', 'queen_dlq_overtaken';

REVOKE ALL ON FUNCTION queen.dlq_overtaken(uuid[], boolean, text, text) FROM PUBLIC;
