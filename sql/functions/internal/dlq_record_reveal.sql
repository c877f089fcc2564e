-- Part of dlq_export_v2: records in the audit log that a person reads dead letters which viewers see redacted.
--
-- Arguments:
--   ids  Ids of the dead letters. Each of their queues gets one event.
-- Example: SELECT queen.dlq_record_reveal(ARRAY[id]) FROM queen.dlq('orders');
-- Tables: queen.dead_letter_record (read); queen.dlq_event (written).
-- Locks: None.
-- Read-only: no
-- Test: SELECT queen.dlq_record_reveal('{}');
CREATE FUNCTION queen.dlq_record_reveal(ids uuid[])
    RETURNS void
    LANGUAGE sql VOLATILE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
    SELECT queen.check_size('ids', elements => cardinality($1));
    INSERT INTO queen.dlq_event (tenant, actor, action, queue, detail)
    SELECT r.tenant, queen.actor(), 'payload_revealed', r.queue,
           jsonb_build_object('reason', 'export', 'records', count(*), 'firstFailedAt', min(r.failed_at), 'lastFailedAt', max(r.failed_at))
      FROM queen.dead_letter_record r
     WHERE r.id = ANY ($1) AND r.tenant = queen.current_tenant()
     GROUP BY r.tenant, r.queue
$$;

REVOKE ALL ON FUNCTION queen.dlq_record_reveal(uuid[]) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_record_reveal(uuid[]) TO queen_operator, queen_sidecar;
