-- Works like pop, for all queues whose options namespace and task have the given values. At least one of the two is required.
--
-- This includes queues that are created later: a group for new messages starts there at its first pop with this filter.
-- Retention waits for the group in all these queues. A queue that a push creates takes both options from its
-- name: shop and invoices for shop.invoices.
--
-- Arguments:
--   namespace          Read only queues whose option namespace has exactly this value.
--   task               Read only queues whose option task has exactly this value. Pass namespace, task or both.
--   consumer_group     The same as in queen.pop.
--   batch              The same as in queen.pop.
--   max_partitions     The same as in queen.pop.
--   lease_seconds      The same as in queen.pop.
--   auto_ack           The same as in queen.pop.
--   subscription_mode  The same as in queen.pop.
--   subscription_from  The same as in queen.pop.
--   jsonb_payload      The same as in queen.pop.
--   conflation         The same as in queen.pop.
-- Result: The same as in queen.pop.
-- Errors: The same as in queen.pop; 22023 (neither namespace nor task). If a partition has a damaged segment, pops skip
--         this partition for a minute, and raise a WARNING.
-- Example: SELECT payload, queen.ack_lease(lease_id) FROM queen.pop_matching(namespace => 'shop', consumer_group => 'audit');
-- Tables: The same as in queen.pop.
-- Locks: The same as in queen.pop.
-- Read-only: no
-- Test: SELECT queen.pop_matching('nowhere');
CREATE FUNCTION queen.pop_matching(
    namespace text DEFAULT NULL,
    task text DEFAULT NULL,
    consumer_group text DEFAULT '__QUEUE_MODE__',
    batch int DEFAULT 1,
    max_partitions int DEFAULT 1,
    lease_seconds int DEFAULT NULL,
    auto_ack boolean DEFAULT false,
    subscription_mode text DEFAULT NULL,
    subscription_from text DEFAULT NULL,
    jsonb_payload boolean DEFAULT true,
    conflation boolean DEFAULT NULL
)
    RETURNS SETOF queen.message
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 200 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_pop_matching';

REVOKE ALL ON FUNCTION queen.pop_matching(text, text, text, int, int, int, boolean, text, text, boolean, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.pop_matching(text, text, text, int, int, int, boolean, text, text, boolean, boolean) TO queen_consumer, queen_service;
