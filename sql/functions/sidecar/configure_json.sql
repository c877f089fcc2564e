-- configure with JSON text as argument and result, and with the defaults of the Queen MQ API, for the sidecar.
--
-- These defaults make all partitions ordered. They apply to every queue that a function for the sidecar creates.
--
-- Arguments:
--   queue    Queue name: 1 to 255 characters, not blank, no control characters.
--   options  The options to set: a JSON object such as {"leaseTime": 120}.
--   mode     merge or replace.
-- Result: All options of the queue with their values, as one JSON object.
-- Errors: The same as in queen.configure.
-- Example: SELECT queen.configure_json('orders', '{"leaseTime": 120}');
-- Tables: The same as in queen.configure.
-- Locks: The same as in queen.configure.
-- Read-only: no
-- Inherits: configure since 0.1.0
CREATE FUNCTION queen.configure_json(queue text, options text, mode text DEFAULT 'merge')
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_configure_json';

REVOKE ALL ON FUNCTION queen.configure_json(text, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.configure_json(text, text, text) TO queen_sidecar;
