-- Returns a message that is scheduled for later, or NULL if none is scheduled with this key.
--
-- The view queen.timers lists scheduled messages without their payloads.
--
-- Arguments:
--   queue      Queue name.
--   timer_key  The timer_key of the push, or its message id if it had none.
--   redacted   If true, redact the message as queen.messages does.
-- Result: The message, with the status scheduled. created_at is the time at which it will be stored. partition_id,
--         offset and segment_offset are NULL. The whole row is NULL if no message is scheduled with this key.
-- Errors: None.
-- Example: SELECT payload FROM queen.timer('reminders', 'invoice-7');
-- Tables: queen.timer, queen.queue (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.timer(queue text, timer_key text, redacted boolean DEFAULT false)
    RETURNS queen.stored_message
    LANGUAGE c STABLE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_timer';

REVOKE ALL ON FUNCTION queen.timer(text, text, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.timer(text, text, boolean) TO queen_viewer, queen_sidecar;
