-- Like pop, but gives each message a lease of its own.
--
-- Several connections can then acknowledge the messages at the same time, each in its own transaction. Commit the pop before
-- they do. The call does what `batch` single pops would, so an ordered partition gives one message.
-- Outside a transaction block, a call takes only one message of each expired lease. A message that maxDeliveries
-- lets come alone is the only one of its call.
--
-- Arguments:
--   queue              The same as in queen.pop.
--   consumer_group     The same as in queen.pop.
--   batch              Return at most this many messages.
--   partition          The same as in queen.pop.
--   lease_seconds      The same as in queen.pop.
--   subscription_mode  The same as in queen.pop.
--   subscription_from  The same as in queen.pop.
--   jsonb_payload      The same as in queen.pop.
--   conflation         The same as in queen.pop.
-- Result: The messages. No rows if no message can be delivered now.
-- Errors: Those of pop.
-- Example: SELECT payload, queen.ack_lease(lease_id) FROM queen.pop_each('emails', batch => 10);
-- Tables: Those of pop.
-- Locks: Those of pop.
-- Read-only: no
-- Inherits: pop since 0.3.0
-- Test: SELECT queen.pop_each('nowhere');
CREATE FUNCTION queen.pop_each(
    queue text,
    consumer_group text DEFAULT '__QUEUE_MODE__',
    batch int DEFAULT 1,
    partition text DEFAULT NULL,
    lease_seconds int DEFAULT NULL,
    subscription_mode text DEFAULT NULL,
    subscription_from text DEFAULT NULL,
    jsonb_payload boolean DEFAULT true,
    conflation boolean DEFAULT NULL
)
    RETURNS SETOF queen.message
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 100
    AS 'MODULE_PATHNAME', 'queen_pop_each';

REVOKE ALL ON FUNCTION queen.pop_each(text, text, int, text, int, text, text, boolean, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.pop_each(text, text, int, text, int, text, text, boolean, boolean) TO queen_consumer, queen_service;
