-- Part of job: returns the first stored or scheduled message to which the id of a job leads.
--
-- Arguments:
--   queue       Queue name.
--   message_id  The message_id that queen.push returned.
-- Result: One row, or none.
-- Example: SELECT * FROM queen.resolve_job('orders', gen_random_uuid());
-- Tables: Those of job_state.
-- Locks: None.
CREATE FUNCTION queen.resolve_job(queue text, message_id uuid)
    RETURNS TABLE (in_queue text, as_message uuid)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 1000 ROWS 1
    AS 'MODULE_PATHNAME', 'queen_resolve_job';

REVOKE ALL ON FUNCTION queen.resolve_job(text, uuid) FROM PUBLIC;
