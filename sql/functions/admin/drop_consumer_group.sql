-- Deletes a consumer group: its subscription, cursors and leases. Returns the number of deleted cursors.
--
-- With delete_metadata, the call also deletes the subscription, so that the next pop treats the group as a new group.
-- Without delete_metadata, the group starts again at the position that its subscription names. The group's dead letters
-- are not deleted.
--
-- The call warns if workers of the group are running, because they handle the stored messages again. For a subscriber, it
-- also warns that queen.process_once remembers the group's name, so a rebuild needs another name.
-- A further warning counts the messages that the group has not handled, unless it has a rebuild.
--
-- Arguments:
--   consumer_group   Name of the consumer group.
--   queue            Delete cursors and leases only in this queue. NULL means all queues of the tenant.
--   delete_metadata  Whether to delete the subscription, too.
-- Result: The number of deleted cursors. A group has one cursor for each partition.
-- Errors: QN001 (invalid name).
-- Example: SELECT queen.drop_consumer_group('billing', 'orders');
-- Tables: queen.subscription, queen.cursor, queen.ready (deleted from).
-- Locks: The group's cursor (its position) in each partition, in ascending order, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.drop_consumer_group('nobody');
CREATE FUNCTION queen.drop_consumer_group(
    consumer_group text,
    queue text DEFAULT NULL,
    delete_metadata boolean DEFAULT true
)
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_drop_consumer_group';

REVOKE ALL ON FUNCTION queen.drop_consumer_group(text, text, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.drop_consumer_group(text, text, boolean) TO queen_admin, queen_sidecar, queen_service;
