-- Returns the recommended defaults, or tells whether a queue was created with them.
--
-- Arguments:
--   queue  Queue name, or NULL. A queue that does not exist counts as one that HTTP creates now.
-- Result: {"version", "queue", "worker"}, with the options of new queues and the settings of workers. It is the same in each
--         database. NULL if the queue has the defaults of Queen MQ.
-- Errors: None.
-- Example: SELECT queen.defaults() -> 'queue';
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
