-- queen.configure_json: does the same as queen.configure, but takes and returns JSON text, and uses the defaults of the
-- Queen MQ API. For the sidecar, queen's HTTP server.
--
-- Arguments:
--   queue    Queue name: 1 to 255 characters, not blank, no control characters.
--   options  The options to set: a JSON object such as {"leaseTime": 120}.
--   mode     merge or replace.
-- Result: All options of the queue with their values, as one JSON object.
-- Errors: The same as in queen.configure.
-- Tables: The same as in queen.configure.
-- Locks: The same as in queen.configure.
CREATE FUNCTION queen.configure_json(queue text, options text, mode text DEFAULT 'merge')
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_configure_json';

COMMENT ON FUNCTION queen.configure_json(text, text, text) IS
'configure with JSON text as argument and result, and with the defaults of the Queen MQ API, for the sidecar (queen''s HTTP server).
Example: SELECT queen.configure_json(''orders'', ''{"leaseTime": 120}'');';
REVOKE ALL ON FUNCTION queen.configure_json(text, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.configure_json(text, text, text) TO queen_sidecar;
