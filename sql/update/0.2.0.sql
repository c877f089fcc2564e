-- The programs of this database were written for the defaults of 0.0.1.
INSERT INTO queen.compatible_release SELECT from_release WHERE from_release = '0.0.1';

-- 0.1.0 could leave an ordered cursor beside the parallel one that had replaced it.
DELETE FROM queen.cursor c WHERE EXISTS (SELECT FROM queen.parallel_cursor p WHERE p.gid = c.gid AND p.pid = c.pid);

ALTER TABLE queen.maintenance_progress ADD checked_qid bigint NOT NULL DEFAULT 0, ADD checked_gid bigint NOT NULL DEFAULT 0,
                                       ADD checked_pid bigint NOT NULL DEFAULT 0, ADD lost_hints bigint NOT NULL DEFAULT 0;

ALTER TABLE queen.timer ADD cron text, ADD time_zone text, ADD next_run_at timestamptz, ADD runs_left integer,
                        ADD last_run_at timestamptz, ADD last_message_id uuid;

ALTER TABLE queen.dead_letter_record ADD job text, ADD traceback text;
ALTER TABLE queen.replay_plan ADD sources jsonb, ADD repair_payload bytea, ADD repair_is_encrypted boolean;
ALTER TABLE queen.processed_message ADD consumer_groups text[] COLLATE "C";

-- CASCADE extends users' tables that were created OF these types.
ALTER TYPE queen.dead_letter ADD ATTRIBUTE job text CASCADE, ADD ATTRIBUTE traceback text CASCADE;
ALTER TYPE queen.dlq_failure ADD ATTRIBUTE job text CASCADE;
-- PostgreSQL has expanded the * in the bodies of these functions when they were created.
FOR item IN SELECT p.oid::regprocedure AS signature, p.prorettype::regtype AS result FROM pg_proc p
             WHERE p.prosqlbody IS NOT NULL AND p.prorettype = ANY ('{queen.dead_letter, queen.dlq_failure}'::regtype[]) LOOP
    RAISE WARNING 'function % returns the type %, which has new columns', item.signature, item.result
          USING HINT = 'Run its CREATE OR REPLACE FUNCTION again, or it may return too few columns.';
END LOOP;
