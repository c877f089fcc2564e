-- Part of dlq_approve_discard: warns of what groups will lack if these dead letters are discarded.
--
-- Arguments:
--   ids    The dead letters.
--   cause  The cause of the discard.
-- Result: The number of warnings.
-- Example: SELECT queen.warn_of_discard('{}', 'test');
-- Tables: queen.dead_letter_record, queen.subscription, queen.cursor, queen.trimmed (read).
-- Locks: None.
CREATE FUNCTION queen.warn_of_discard(ids uuid[], cause text)
    RETURNS bigint
    LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_warn_of_discard';

REVOKE ALL ON FUNCTION queen.warn_of_discard(uuid[], text) FROM PUBLIC;
