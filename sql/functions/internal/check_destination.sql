-- Part of dlq_plan: refuses a replay that would store an encrypted payload as plain text.
--
-- Arguments:
--   from_queue    Queue of the dead letters.
--   to_queue      Destination of the replay.
--   is_encrypted  Whether one of the dead letters is stored encrypted.
-- Errors: 22023 (the destination exists, and is not encrypted).
-- Example: SELECT queen.check_destination('orders', 'orders.retry', false);
-- Tables: queen.queue (read).
-- Locks: None.
CREATE FUNCTION queen.check_destination(from_queue text, to_queue text, is_encrypted boolean)
    RETURNS void
    LANGUAGE c STABLE STRICT PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_check_destination';

REVOKE ALL ON FUNCTION queen.check_destination(text, text, boolean) FROM PUBLIC;
