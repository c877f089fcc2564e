-- Deletes all messages of a partition, such as those of one customer, with what queen has made of them.
--
-- That includes scheduled messages, the last jobs of flows, dead letters, their copies and planned repairs, errors, results,
-- progress and traces. Leases end, and flows count unfinished members as cancelled. The partition and its groups go on with
-- whatever commits later.
--
-- The audit log gets the entry messages_erased, and one for each dead letter. It keeps the names, transaction ids, notes and filters of
-- earlier entries. PostgreSQL keeps the deleted bytes until it reuses their space, and in its WAL and backups.
--
-- Arguments:
--   queue        Queue name.
--   partition    Name of the partition. It may be NULL only with whole_queue.
--   reason       For the audit log. Must not be blank.
--   dry_run      If true, return the same answer, and delete nothing. It takes as long, and the same locks.
--   whole_queue  If true, erase all partitions. The queue keeps its options and groups.
-- Result: {"messages", "scheduled", "deadLetters", "copies", "traces", "stays"}, and "warnings" with a text for each group that
--         has not handled all of the messages. stays lists the places that may still have a payload:
--         - {"what": "replays", "queue", "partition"}: dead letters were replayed to there.
--         - {"what": "copies", "queue", "partition"}: copies of dead letters are there among other messages.
--         - {"what": "schedule", "name"}: it goes on pushing to the partition, until queen.unschedule.
-- Errors: QN001 (invalid name); QN013 (no such queue); 22023 (no partition or reason, or the transaction is not READ
--         COMMITTED); QN022 (the queue has requireDiscardApproval, and a dead letter is not discarded yet).
-- Example: SELECT queen.erase(queue, 'customer-17', 'request 4711', dry_run => true) FROM queen.queues;
-- Tables: queen.segment, queen.timer, queen.flow, queen.dead_letter_record, queen.trace, queen.cursor, queen.dlq_event and others
--         (written).
-- Locks: The partition and its positions, the names of the queue and its groups, and housekeeping, until the transaction
--        ends. The call waits for open pushes and acknowledgments there, and gives way as queen.drop_queue does.
-- Read-only: no
-- Test: SELECT queen.erase('orders', 'nobody', 'test');
CREATE FUNCTION queen.erase(
    queue text,
    partition text,
    reason text,
    dry_run boolean DEFAULT false,
    whole_queue boolean DEFAULT false
)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_erase';

REVOKE ALL ON FUNCTION queen.erase(text, text, text, boolean, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.erase(text, text, text, boolean, boolean) TO queen_admin;
