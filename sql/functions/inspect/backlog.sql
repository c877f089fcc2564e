-- Counts the messages that one consumer group still has to process, for example for an autoscaler.
--
-- If the group does not exist yet, all stored messages count as pending and due, so that its first worker gets started.
-- A missing queue has no messages. Scheduled messages count once their time has come.
--
-- Arguments:
--   queue           Queue name.
--   consumer_group  Name of the consumer group. NULL means __QUEUE_MODE__.
-- Result: pending messages wait, and processing ones are leased. due leaves out the pending ones that wait for a retry or
--         for delayedProcessing, as in queen.depths.
-- Errors: QN001 (invalid name).
-- Example: SELECT * FROM queen.backlog('orders', 'billing');
-- Tables: Those of depths.
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.backlog(
    queue text,
    consumer_group text DEFAULT NULL,
    OUT pending bigint, OUT due bigint, OUT processing bigint
)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_backlog';

REVOKE ALL ON FUNCTION queen.backlog(text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.backlog(text, text) TO queen_consumer, queen_viewer, queen_service;
