-- Reports that a worker is alive, for the view workers and for status. Call it every 10 seconds.
--
-- It keeps a subscriber's proposal alive (see queen.declare_events), and gives the group the order and limits that hold now.
-- If the transaction changes nothing else, its commit does not wait for the disk.
-- queen keeps the last report of a worker for an hour, and at most 5000 workers of a tenant.
--
-- Arguments:
--   worker          Name of the worker, such as its host and process id.
--   consumer_group  Its consumer group. NULL means __QUEUE_MODE__.
--   queues          The queues that it reads, at most 1000. They need not exist.
--   details         An object with the optional keys library (a text), concurrency (an integer), leases (the ids of the
--                   leases that it holds), stopped (true in its last call), jobTypes (up to 10,000 names, for
--                   queen.has_handler), stuck and stallReason (as in the view), and subscriber (the settings of queen.declare_events).
--                   Other keys are ignored, and so are the last four if they have another form.
-- Errors: QN001 (invalid name); 22023 (too many queues, or a key of details has the wrong type).
-- Example: SELECT queen.report_worker('web-1 4711', 'billing', '{orders}', '{"concurrency": 4}');
-- Tables: queen.worker_report (written); for a subscriber, those of declare_events.
-- Locks: Those of declare_events if it changes a subscriber's group. The call does not wait for them.
-- Read-only: no
-- Inherits: pop since 0.2.0
CREATE FUNCTION queen.report_worker(worker text, consumer_group text, queues text[], details jsonb DEFAULT '{}')
    RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_report_worker';

REVOKE ALL ON FUNCTION queen.report_worker(text, text, text[], jsonb) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.report_worker(text, text, text[], jsonb) TO queen_consumer, queen_service;
