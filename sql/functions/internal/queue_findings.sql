-- Part of checkup: returns what the queues of the current tenant lack for production.
--
-- Result: One row for each finding, in the order of checkup. changes has the options that end it. For once_forgets, queue
--         is a setting, and changes its value.
-- Example: SELECT * FROM queen.queue_findings();
-- Tables: queen.queue, queen.subscription, queen.worker_report, queen.processed_message, queen.processed_in_group (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.queue_findings()
    RETURNS TABLE (kind text, queue text, harm text, changes jsonb)
    LANGUAGE c STABLE PARALLEL UNSAFE ROWS 10
    AS 'MODULE_PATHNAME', 'queen_queue_findings';

REVOKE ALL ON FUNCTION queen.queue_findings() FROM PUBLIC;
