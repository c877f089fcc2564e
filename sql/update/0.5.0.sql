ALTER TABLE queen.job_value ADD outlasts_seek boolean;
ALTER TABLE queen.maintenance_progress ADD summarized_qid bigint NOT NULL DEFAULT 0, ADD summarized_pid bigint NOT NULL DEFAULT 0;
ALTER TABLE queen.maintenance_progress ADD bookmarks text NOT NULL DEFAULT '{}';
ALTER TABLE queen.cursor ADD blocked_by uuid, ADD replay_at bigint;
