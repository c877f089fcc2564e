-- Grants to this role would from now on reach no queue.
IF EXISTS (SELECT FROM jsonb_to_recordset(changed_rights) c(class oid, granted boolean, grantee oid)
            WHERE c.class = 'pg_proc'::regclass AND c.granted AND c.grantee = to_regrole('queen_service')) THEN
    RAISE EXCEPTION 'queen cannot be updated, because it needs the name of your role "queen_service", which has grants on its functions'
          USING ERRCODE = 'object_not_in_prerequisite_state',
                HINT = 'Grant these functions to a new role, make queen_service a member of it, and revoke them from queen_service. Then repeat the command.';
END IF;
ALTER TABLE queen.first_poll ADD queue_names text;
ALTER TABLE queen.job_value ADD outlasts_seek boolean;
ALTER TABLE queen.maintenance_progress ADD summarized_qid bigint NOT NULL DEFAULT 0, ADD summarized_pid bigint NOT NULL DEFAULT 0;
ALTER TABLE queen.maintenance_progress ADD bookmarks text NOT NULL DEFAULT '{}';
ALTER TABLE queen.cursor ADD blocked_by uuid, ADD replay_at bigint;
