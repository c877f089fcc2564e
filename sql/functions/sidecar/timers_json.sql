-- Schedules and cancels messages, with JSON text as argument and result, for the sidecar.
--
-- In SQL, use the argument delay of queen.push, and queen.cancel_timer.
--
-- Arguments:
--   operations  A request body of the Queen MQ API: an array of at most 256 operations, or an object {"operations":
--               [...]}. An operation is {"op": "schedule", "queue", "timerKey", "delayMs", "txn", "payload", "partition"}
--               or {"op": "cancel", "queue", "timerKey"}. txn is the transaction id of the message, and payload its
--               JSON in base64. Each timer can occur only once.
--   producer    Name of the client that has sent the messages. NULL means that the client is unknown.
-- Result: {"results": [{"ok", "status", "queue", "timerKey", "txn", "messageId", "deliverAt"}, ...]} in the order of the
--         operations. status is scheduled, rescheduled, cancelled or absent.
-- Errors: QN029 (an operation is invalid); QN030 (delayMs is more than queen.timer_horizon_days); QN003 (a payload has
--         more than 1 MiB); QN009, QN010 (the queue is encrypted and there is no valid encryption key). After an error,
--         nothing has changed.
-- Example: SELECT queen.timers_json('[{"op": "cancel", "queue": "reminders", "timerKey": "invoice-7"}]');
-- Tables: queen.timer (written, deleted from); queen.queue (read).
-- Locks: The rows of the timers, in ascending order, until the transaction ends.
-- Read-only: no
CREATE FUNCTION queen.timers_json(operations text, producer text DEFAULT NULL)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 200
    AS 'MODULE_PATHNAME', 'queen_timers_json';

REVOKE ALL ON FUNCTION queen.timers_json(text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.timers_json(text, text) TO queen_sidecar;
