-- pop_matching with the result as JSON text, for the sidecar.
--
-- Arguments:
--   namespace          The same as in queen.pop_matching.
--   task               The same as in queen.pop_matching.
--   consumer_group     The same as in queen.pop.
--   batch              The same as in queen.pop.
--   max_partitions     The same as in queen.pop.
--   lease_seconds      The same as in queen.pop.
--   auto_ack           The same as in queen.pop.
--   subscription_mode  The same as in queen.pop.
--   subscription_from  The same as in queen.pop.
--   conflation         The same as in queen.pop.
--   max_bytes          The same as in queen.pop_json.
-- Result: The same as in queen.pop_json. subscribed is false if the group is not subscribed to any matching queue yet.
-- Errors: The same as in queen.pop_matching.
-- Example: SELECT queen.pop_matching_json(namespace => 'shop', batch => 10);
-- Tables: The same as in queen.pop.
-- Locks: The same as in queen.pop.
-- Read-only: no
CREATE FUNCTION queen.pop_matching_json(
    namespace text DEFAULT NULL,
    task text DEFAULT NULL,
    consumer_group text DEFAULT '__QUEUE_MODE__',
    batch int DEFAULT 1,
    max_partitions int DEFAULT 1,
    lease_seconds int DEFAULT NULL,
    auto_ack boolean DEFAULT false,
    subscription_mode text DEFAULT NULL,
    subscription_from text DEFAULT NULL,
    conflation boolean DEFAULT NULL,
    max_bytes int DEFAULT NULL
)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 200
    AS 'MODULE_PATHNAME', 'queen_pop_matching_json';

REVOKE ALL ON FUNCTION queen.pop_matching_json(text, text, text, int, int, int, boolean, text, text, boolean, int) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.pop_matching_json(text, text, text, int, int, int, boolean, text, text, boolean, int)
   TO queen_sidecar;
