-- A column's type cannot change while a view uses it, and users' views may depend on this one. It gets its query back later.
CREATE OR REPLACE VIEW queen.grants AS
SELECT NULL::name::text AS role, privilege, queue, consumer_group, granted_by, granted_at FROM queen.queue_grant;
ALTER TABLE queen.queue_grant ALTER role TYPE queen.grantee USING role::oid;
-- A subscriber is updated first, and needs the key for the deletions of a publisher that still has it.
IF NOT EXISTS (SELECT FROM pg_subscription_rel WHERE srrelid = 'queen.queue_grant'::regclass) THEN
    ALTER TABLE queen.queue_grant DROP CONSTRAINT queue_grant_pkey;

    -- A database that has only run its migrations may still get a dump. The triggers are created again later.
    IF NOT (SELECT is_called FROM queen.queue_qid_seq) AND NOT EXISTS (SELECT FROM queen.queue) THEN
        DROP TRIGGER IF EXISTS dlq_event_append_only ON queen.dlq_event;
        DROP TRIGGER IF EXISTS dlq_event_expired_only ON queen.dlq_event;
        WITH moved AS (DELETE FROM queen.dlq_event WHERE action IN ('rights_granted', 'rights_revoked', 'defaults_chosen') RETURNING *)
        INSERT INTO queen.setup_event SELECT seq, at, tenant, actor, action, queue, consumer_group, detail, login FROM moved;
    END IF;
END IF;

ALTER TABLE queen.worker_report ADD stall_reason text, ADD stuck_since timestamptz;
