-- Part of dlq_discard and dlq_approve_discard: lets the keys go on that have waited for these dead letters.
--
-- Arguments:
--   ids    The dead letters that the caller has just discarded.
--   cause  The cause of the discard. A rebuild skips the messages, unless it is satisfied.
-- Result: The number of dead letters for which a key has waited.
-- Example: SELECT queen.unblock_keys('{}', 'test');
-- Tables: queen.dead_letter_record, queen.subscription, queen.cursor (read); queen.substitute, queen.ready (written).
-- Locks: None.
CREATE FUNCTION queen.unblock_keys(ids uuid[], cause text)
    RETURNS bigint
    LANGUAGE c VOLATILE STRICT PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_unblock_keys';

REVOKE ALL ON FUNCTION queen.unblock_keys(uuid[], text) FROM PUBLIC;
