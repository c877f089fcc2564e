-- Cancels a message that was scheduled for later. Returns false if none is scheduled with this key.
--
-- If queen is storing the message at this moment, the call waits until that has ended, usually some milliseconds, and
-- returns false. If the caller's transaction rolls back, the timer stays.
--
-- The call can come too late, so the consumer of a timeout should check whether it still applies. queen.job_result reports
-- the job as cancelled for seven days.
--
-- Arguments:
--   queue           Queue name.
--   timer_key       The timer_key of the push, or its message id if it had none.
--   transaction_id  Cancel the message only if it has this transaction id, and not one that has replaced it.
-- Result: true, or false if no such message is scheduled: it was never scheduled, was cancelled, or is stored already.
-- Errors: None.
-- Example: SELECT queen.cancel_timer('reminders', 'invoice-7');
-- Tables: queen.timer (deleted from); queen.cancelled_timer (written).
-- Locks: The row of the timer, until the transaction ends. queen does not store the message before that.
-- Read-only: no
CREATE FUNCTION queen.cancel_timer(queue text, timer_key text, transaction_id text DEFAULT NULL)
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_cancel_timer';

REVOKE ALL ON FUNCTION queen.cancel_timer(text, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.cancel_timer(text, text, text) TO queen_producer, queen_service;
