-- Deletes a consumer group: its subscription, cursors and leases. Returns the number of deleted cursors.
--
-- With delete_metadata, the call also deletes the subscription, so that the next pop treats the group as a new group.
-- Without delete_metadata, the group starts again at the position that its subscription names. The group's dead letters
-- are not deleted.
--
-- With delete_metadata, the call fails while the group has running workers or subscribers, because they would create it again,
-- and repeat the stored messages. It works as soon as they have reported their stop (queen.report_worker), or 30 seconds after
-- their last report, queen.declare_events or queen.pop_events. Consumers that only call queen.pop do not count.
--
-- For a subscriber, the call warns that queen.process_once remembers the group's name, so a rebuild needs another name.
-- A further warning counts the messages that the group has not handled, unless it has a rebuild.
--
-- Arguments:
--   consumer_group   Name of the consumer group.
--   queue            Delete cursors and leases only in this queue. NULL means all queues of the tenant.
--   delete_metadata  Whether to delete the subscription, too.
--   force            If true, drop the group even while its workers or subscribers run, with a warning.
-- Result: The number of deleted cursors. A group has one cursor for each partition.
-- Errors: QN001 (invalid name); 55006 (the group has running workers or subscribers).
-- Example: SELECT queen.drop_consumer_group('billing', 'orders');
-- Tables: queen.subscription, queen.cursor, queen.ready (deleted from).
-- Locks: The group's cursor (its position) in each partition, in ascending order, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.drop_consumer_group('nobody');
CREATE FUNCTION queen.drop_consumer_group(
    consumer_group text,
    queue text DEFAULT NULL,
    delete_metadata boolean DEFAULT true,
    force boolean DEFAULT false
)
    RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_drop_consumer_group';

REVOKE ALL ON FUNCTION queen.drop_consumer_group(text, text, boolean, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.drop_consumer_group(text, text, boolean, boolean) TO queen_admin, queen_sidecar, queen_service;
