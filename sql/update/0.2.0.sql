-- The programs of this database were written for the defaults of 0.0.1.
INSERT INTO queen.compatible_release SELECT from_release WHERE from_release = '0.0.1';

-- 0.1.0 could leave an ordered cursor beside the parallel one that had replaced it.
DELETE FROM queen.cursor c WHERE EXISTS (SELECT FROM queen.parallel_cursor p WHERE p.gid = c.gid AND p.pid = c.pid);

ALTER TABLE queen.maintenance_progress ADD checked_qid bigint NOT NULL DEFAULT 0, ADD checked_gid bigint NOT NULL DEFAULT 0,
                                       ADD checked_pid bigint NOT NULL DEFAULT 0, ADD lost_hints bigint NOT NULL DEFAULT 0;
