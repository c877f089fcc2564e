-- pop with the result as JSON text, for the sidecar.
--
-- Arguments:
--   queue              The same as in queen.pop.
--   consumer_group     The same as in queen.pop.
--   batch              The same as in queen.pop.
--   partition          The same as in queen.pop.
--   max_partitions     The same as in queen.pop.
--   lease_seconds      The same as in queen.pop.
--   auto_ack           The same as in queen.pop.
--   subscription_mode  The same as in queen.pop.
--   subscription_from  The same as in queen.pop.
--   conflation         The same as in queen.pop.
--   max_bytes          Return at most this many bytes of messages; at least 1. The call always returns the first
--                      message, and the next pop returns the messages that did not fit. The size of a message is the
--                      size of its stored payload, headers, transaction id and producer, plus 64 to 100 bytes. NULL
--                      means about 64 MiB.
-- Result: A JSON object with leaseId and batches. Each batch is for one partition and has queue, partition,
--         partitionId, consumerGroup, deliveryAttempt and segments. Each segment has createdAt, messages, and the
--         offset of its first message. Each message has id, data (the payload, byte for byte) and, if present,
--         transactionId (unless it equals id), failures (unless 0), traceId, producerSub, headers and isEncrypted. The object has conflation
--         true if the group conflates, or will conflate once it is subscribed. The object has conflationConflict true
--         if the argument conflation differs from the group's setting. The object has subscribed false if the group is
--         not subscribed yet, because the partition does not exist, or because another transaction is creating the
--         queue or subscribing the group.
-- Errors: The same as in queen.pop.
-- Example: SELECT queen.pop_json('orders', 'billing', batch => 10);
-- Tables: The same as in queen.pop.
-- Locks: The same as in queen.pop.
-- Read-only: no
CREATE FUNCTION queen.pop_json(
    queue text,
    consumer_group text DEFAULT '__QUEUE_MODE__',
    batch int DEFAULT 1,
    partition text DEFAULT NULL,
    max_partitions int DEFAULT 1,
    lease_seconds int DEFAULT NULL,
    auto_ack boolean DEFAULT false,
    subscription_mode text DEFAULT NULL,
    subscription_from text DEFAULT NULL,
    conflation boolean DEFAULT NULL,
    max_bytes int DEFAULT NULL
)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_pop_json';

REVOKE ALL ON FUNCTION queen.pop_json(text, text, int, text, int, int, boolean, text, text, boolean, int) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.pop_json(text, text, int, text, int, int, boolean, text, text, boolean, int) TO queen_sidecar;
