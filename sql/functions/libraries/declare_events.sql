-- Sets up the group of a subscriber. The libraries call it at each start. It changes no option of the queue.
--
-- - A new group gets its own values of parallel, rateLimit, partitionRateLimit, maxDeliveries and deadlines, so
--   that no worker of another group decides them. The last two stay the queue's if an administrator has set them there.
-- - The handlers' types are added to those of the group, and the ignored ones are removed. A note says how many events of a new
--   type the group has ignored already, among the newest 5000 of the queue, or its newest 16 MB.
-- - ordered, rate, keyRate, keyConcurrency and ignore are a proposal, which lives for 30 seconds after this call, the subscriber's last
--   report (queen.report_worker) or its last renewal by queen.pop_events. The newest version with a living proposal holds, but
--   the group is ordered while any proposal asks for that. A session's call replaces its earlier one.
-- - Each change of an existing group goes to the server's log, and to the audit log as subscription_changed.
-- - A note warns of settings above 64 KiB, because each pop repeats them.
--
-- Arguments:
--   queue           Queue name. A missing queue is created, as by a push.
--   consumer_group  The subscriber's group.
--   settings        A JSON object with:
--                   - handlers: a list of {"types", "batch"}. The type * stands for all without another handler. batch, 1 to
--                     10000, is the most events of one call. Without it, the handler takes single events.
--                   - ignore: types that the group ignores, although it has handled them before, or has *.
--                   - typeAt: the path to the type in a payload, as a list of names. By default, the type is the header
--                     ce-type or ce_type, else the payload's type, else its job_type. As in the HTTP binding of CloudEvents,
--                     ce-type may have any case, and a quoted or percent-encoded value.
--                   - ordered (true): the events of a partition come one after the other.
--                   - keyConcurrency: without order, the group's partitionConcurrency.
--                   - rate: [events, seconds].
--                   - keyRate: the same for each key.
--                   - attempts (5): the highest number of attempts among the handlers.
--                   - blockOnDeadLetter: whether a dead letter holds back the later events of its key. Without it, the group
--                     keeps its value, or gets true from an ordered first subscriber. false stops new blocks, and frees no key.
--                   - rebuildOf: another group of the queue. If this call creates the group, it gets the repairs that the
--                     other has got so far in the places of their originals, and skips what that has discarded. It needs order.
--                   - start: oldest or now, for a group that this call creates. Without it, the group starts with the oldest
--                     event, but is refused if it is a rebuild that lacks deleted events, or seems renamed.
--                     With it, the first subscriber of an existing group is refused if the group stands elsewhere.
-- Result: {"mode", "notes", "changes"}, as in queen.declare_jobs. mode is the one that holds once the other versions have stopped.
--         For a new group, changes says how many events are stored and deleted.
-- Errors: QN001 (invalid name); QN006 (invalid settings, or a refused group).
-- Example: SELECT queen.declare_events('shop', 'payment', '{"handlers": [{"types": ["InventoryReserved"]}]}');
-- Tables: queen.queue, queen.subscription, queen.event_type, queen.subscriber_claim, queen.dlq_event, queen.ready (written).
-- Locks: Those of queen.configure_group.
-- Read-only: no
CREATE FUNCTION queen.declare_events(
    queue text,
    consumer_group text,
    settings jsonb
)
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_declare_events';

REVOKE ALL ON FUNCTION queen.declare_events(text, text, jsonb) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.declare_events(text, text, jsonb) TO queen_consumer, queen_service;
