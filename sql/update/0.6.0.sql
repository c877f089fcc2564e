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

-- An administrator's grant of dlq_discard to queen_service has reached all queues, and would now need manage. Its members keep it.
FOR item IN SELECT DISTINCT m.member, c.entry
              FROM jsonb_array_elements(changed_rights) c(entry)
              JOIN queen.service_role s ON s.role::oid = (c.entry ->> 'grantee')::oid
              JOIN pg_auth_members m ON m.roleid = s.role::oid AND pg_has_role(m.member, m.roleid, 'USAGE')
             WHERE c.entry @> '{"name": "queen.dlq_discard", "granted": true}' LOOP
    changed_rights := changed_rights || (item.entry || jsonb_build_object('grantee', item.member));
    RAISE WARNING 'role % can discard the dead letters of all queues, and now has that right directly', item.member::regrole
          USING HINT = 'The right outlasts the membership, and prevents DROP ROLE. Revoke EXECUTE on queen.dlq_discard from the role, and grant it manage with queen.grant.';
END LOOP;

ALTER TABLE queen.worker_report ADD stall_reason text, ADD stuck_since timestamptz;
