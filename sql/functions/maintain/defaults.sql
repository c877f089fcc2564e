-- Returns the defaults that queen.use_defaults has chosen, or those with which a queue was created.
--
-- Arguments:
--   queue  Queue name. NULL, or a queue that does not exist, gives the choice of the database.
-- Result: {"version", "queue", "worker"}, with the options of new queues and the settings of workers. NULL for the original
--         defaults.
-- Errors: None.
-- Example: SELECT queen.defaults() ->> 'version';
-- Tables: queen.compatible_release, queen.queue (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: pop, pop_each, declare_jobs, configure_json since 0.4.0
CREATE FUNCTION queen.defaults(queue text DEFAULT NULL)
    RETURNS jsonb
    LANGUAGE c STABLE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_defaults';

REVOKE ALL ON FUNCTION queen.defaults(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.defaults(text) TO queen_producer, queen_consumer, queen_viewer, queen_sidecar, queen_service;
