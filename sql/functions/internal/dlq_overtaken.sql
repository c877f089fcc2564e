-- Part of other functions: returns dead letters whose group has already handled newer messages of the same partition.
--
-- docs/reference/dead-letters.md says which messages count. Dead letters of parallel partitions, and those that block
-- their key, are never overtaken.
--
-- Arguments:
--   ids  Ids of dead letters.
-- Result: The id of each overtaken dead letter, and the number of newer messages. The partitions share a budget of 10,000
--         handled messages, beyond which that number is an upper bound.
-- Example: SELECT o.later FROM queen.dlq_overtaken(ARRAY(SELECT id FROM queen.dead_letter_record)) o;
-- Tables: queen.dead_letter_record, queen.cursor, queen.segment, queen.outcome, queen.ignored_event, and those of
--         first_place (read).
-- Locks: None.
CREATE FUNCTION queen.dlq_overtaken(ids uuid[])
    RETURNS TABLE (id uuid, later bigint)
    LANGUAGE c STABLE STRICT PARALLEL UNSAFE COST 1000 ROWS 1000
    AS 'MODULE_PATHNAME', 'queen_dlq_overtaken';

REVOKE ALL ON FUNCTION queen.dlq_overtaken(uuid[]) FROM PUBLIC;
