-- Part of dlq_plan: checks a corrected payload, and returns it as its plan stores it.
--
-- Arguments:
--   dlq_id    Id of the dead letter.
--   repair    The corrected payload.
--   to_queue  Destination queue of the plan, or NULL.
-- Result: The stored bytes, and whether they are encrypted. Both are NULL if there is no such dead letter, or if the
--         payload must be encrypted and no key can be used.
-- Errors: QN002 (the payload contains `[REDACTED]`); QN003 (payload too large).
-- Example: SELECT (queen.seal_repair(id, '1', NULL)).is_encrypted FROM queen.dead_letter_record;
-- Tables: queen.dead_letter_record, queen.queue (read).
-- Locks: None.
CREATE FUNCTION queen.seal_repair(dlq_id uuid, repair json, to_queue text, OUT payload bytea, OUT is_encrypted boolean)
    LANGUAGE c STABLE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_seal_repair';

REVOKE ALL ON FUNCTION queen.seal_repair(uuid, json, text) FROM PUBLIC;
