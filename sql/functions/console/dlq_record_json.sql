-- Returns one dead letter as JSON, or NULL if it does not exist.
--
-- Arguments:
--   dlq_id         Id of the dead letter.
--   redacted       If true, redact an encrypted payload even if the caller may read it.
--   payload_chars  Return only the beginning of the payload, as in queen.dlq_list_json.
-- Result: The dead letter, whatever its status is, in the same form as in queen.dlq_list_json. NULL if the dead letter
--         does not exist.
-- Errors: 22023 (dlq_id is NULL, or payload_chars is negative).
-- Example: SELECT queen.dlq_record_json(id)::json ->> 'error' FROM queen.dlq('orders');
-- Tables: queen.dead_letter_record, queen.queue (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.dlq_record_json(:id);
CREATE FUNCTION queen.dlq_record_json(dlq_id uuid, redacted boolean DEFAULT false, payload_chars int DEFAULT NULL)
    RETURNS text
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_dlq_record_json';

REVOKE ALL ON FUNCTION queen.dlq_record_json(uuid, boolean, int) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_record_json(uuid, boolean, int) TO queen_viewer, queen_sidecar;
