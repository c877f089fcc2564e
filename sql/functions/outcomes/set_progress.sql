-- Replaces the progress of a leased message, for queen.job_result. Returns false if the lease has ended or lacks the message.
--
-- Readers see it after the commit, so call it outside the transaction of the job's work. It stays through retries, is
-- encrypted if its queue is, and ends with its message. A crash can lose the last value. It does not renew the lease.
--
-- Arguments:
--   lease_id        The lease under which the message was delivered.
--   transaction_id  Transaction id of the message.
--   progress        Any JSON of at most 65,536 bytes.
-- Errors: QN002 (progress is NULL); QN003 (it is too large); QN009, QN010 (the queue is encrypted and there is no valid
--         encryption key); QN017 (the lease has this transaction id in several partitions).
-- Example: SELECT queen.set_progress(lease_id, transaction_id, '{"percent": 40}') FROM queen.pop('exports');
-- Tables: queen.cursor, queen.delivery, queen.segment (read); queen.job_value (written).
-- Locks: The call never waits for a lock.
-- Read-only: no
-- Test: SELECT queen.set_progress(:id, 'a', '1');
CREATE FUNCTION queen.set_progress(lease_id uuid, transaction_id text, progress jsonb)
    RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 50
    AS 'MODULE_PATHNAME', 'queen_set_progress';

REVOKE ALL ON FUNCTION queen.set_progress(uuid, text, jsonb) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.set_progress(uuid, text, jsonb) TO queen_consumer, queen_sidecar, queen_service;
