-- An administrator's own role of this name would reach no queue with its single grants, so it inherits them from another.
IF EXISTS (SELECT FROM jsonb_to_recordset(changed_rights) c(class oid, granted boolean, grantee oid)
            WHERE c.class = 'pg_proc'::regclass AND c.granted AND c.grantee = to_regrole('queen_service')) THEN
    IF to_regrole('queen_service_before_0_5') IS NULL THEN
        CREATE ROLE queen_service_before_0_5 NOLOGIN;
    END IF;
    GRANT queen_service_before_0_5 TO queen_service;
    SELECT jsonb_agg(CASE WHEN (c ->> 'grantee')::oid = to_regrole('queen_service')
                          THEN c || jsonb_build_object('grantee', to_regrole('queen_service_before_0_5')::oid) ELSE c END)
      INTO changed_rights FROM jsonb_array_elements(changed_rights) c;
    RAISE WARNING 'the grants of your role "queen_service" on queen have moved to "queen_service_before_0_5", of which it is now a member'
          USING HINT = 'If your role has NOINHERIT, run: ALTER ROLE queen_service INHERIT';
END IF;
ALTER TABLE queen.first_poll ADD queue_names text;
ALTER TABLE queen.job_value ADD outlasts_seek boolean;
ALTER TABLE queen.maintenance_progress ADD summarized_qid bigint NOT NULL DEFAULT 0, ADD summarized_pid bigint NOT NULL DEFAULT 0;
ALTER TABLE queen.maintenance_progress ADD bookmarks text NOT NULL DEFAULT '{}';
ALTER TABLE queen.cursor ADD blocked_by uuid, ADD replay_at bigint;
