-- Records a trace event about a message, for example a processing step. Returns the id of the event.
--
-- The event is stored with the transaction, and outlives its message and its queue: only queen.delete_traces or
-- queen.trace_days deletes
-- it. Its data is encrypted if its queue is. The call does not check that the message exists.
--
-- Arguments:
--   partition_id    Partition of the message.
--   transaction_id  Transaction id of the message.
--   data            Data of the trace event: any JSON, kept byte for byte.
--   consumer_group  The consumer group that records the trace event.
--   event_type      Kind of the trace event, chosen by the caller. The rules for queue names apply.
--   trace_names     Names by which queen.traces_by_name finds the trace event, such as an order number. The rules for
--                   queue names apply. Repeated names are stored only once.
-- Errors: QN001 (invalid consumer group, event type or trace name); QN003 (data larger than queen.max_payload_bytes);
--         QN004, QN005 (invalid or too long transaction id); QN014 (no such partition); 22023 (an argument is NULL);
--         QN009, QN010 (the queue is encrypted and there is no valid encryption key).
-- Example: SELECT queen.record_trace(partition_id, transaction_id, '{"step": "paid"}', trace_names => ARRAY['order-1']) FROM queen.pop('orders', 'billing');
-- Tables: queen.partition, queen.queue (read); queen.trace, queen.trace_name (written).
-- Locks: No other call waits for the locks of this call.
-- Read-only: no
-- Test: SELECT queen.record_trace(:partition_id, 'a', '1');
CREATE FUNCTION queen.record_trace(
    partition_id uuid,
    transaction_id text,
    data json,
    consumer_group text DEFAULT '__QUEUE_MODE__',
    event_type text DEFAULT 'info',
    trace_names text[] DEFAULT NULL
)
    RETURNS uuid
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_record_trace';

REVOKE ALL ON FUNCTION queen.record_trace(uuid, text, json, text, text, text[]) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.record_trace(uuid, text, json, text, text, text[]) TO queen_consumer, queen_sidecar, queen_service;
