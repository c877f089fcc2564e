-- Pauses a consumer group in a queue: its pops return no messages until resume_group. Returns false if nothing changed.
--
-- Waiting pops continue to wait. The group's consumers can still acknowledge messages, and renew or release leases.
-- Failures are counted as usual. With the queue option autoPauseCount, queen pauses a group by itself.
--
-- Arguments:
--   queue           Queue name.
--   consumer_group  Name of the consumer group. __QUEUE_MODE__ means the group of consumers that do not name a group.
--   reason          Why the group is paused, cut at 500 bytes. The view queen.consumer_groups shows the reason.
-- Result: true if the call has paused the group. false if the group was already paused, which does not change the
--         reason, or if the group has never popped from the queue.
-- Errors: QN001 (invalid name); QN013 (no such queue).
-- Example: SELECT queen.pause_group('orders', 'billing', 'the payment provider is down');
-- Tables: queen.subscription (updated); queen.dlq_event (written).
-- Locks: The consumer group, until the transaction ends. The call waits while another open transaction creates the
--        group (its first pop) or pauses it (an ack), but not for other pops and acks.
-- Read-only: no
-- Test: SELECT queen.pause_group('orders', 'nobody');
CREATE FUNCTION queen.pause_group(
    queue text,
    consumer_group text,
    reason text DEFAULT NULL
)
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_pause_group';

REVOKE ALL ON FUNCTION queen.pause_group(text, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.pause_group(text, text, text) TO queen_operator, queen_sidecar, queen_service;
