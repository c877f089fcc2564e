-- Part of the views of schedules: returns state and outcome of a run, for all groups that read it.
--
-- Arguments:
--   queue       Queue name.
--   message_id  Id of the run's message. For NULL, both columns are NULL.
-- Example: SELECT r.* FROM queen.schedules s, queen.run_state(s.queue, s.last_message_id) r;
-- Tables: Those of job_result; queen.watched_job (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: schedules since 0.3.0
-- Test: SELECT queen.run_state('orders', :id);
CREATE FUNCTION queen.run_state(queue text, message_id uuid, OUT state text, OUT outcome text)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_run_state';

REVOKE ALL ON FUNCTION queen.run_state(text, uuid) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.run_state(text, uuid) TO queen_viewer, queen_sidecar;
