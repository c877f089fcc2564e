-- The progress of housekeeping.

CREATE VIEW queen.maintenance WITH (security_barrier) AS
SELECT m.ended_at, make_interval(secs => m.last_spent / 1e6) AS took, m.due_at AS next_at, m.lost_hints,
       CASE WHEN m.spent > 0 AND current_setting('queen.automatic_maintenance', true) IS DISTINCT FROM 'off'
            THEN greatest(clock_timestamp() - m.due_at, '0') ELSE '0' END AS behind,
       (SELECT coalesce(jsonb_agg(jsonb_build_object('queue', q.name, 'group', coalesce(s.name, h.absent_group), 'partition', p.name,
                                                     'offset', h."offset", 'messages', h.messages) ORDER BY h.messages DESC), '[]')
          FROM json_to_recordset(m.held::json) h(qid bigint, gid bigint, absent_group text, pid bigint, "offset" bigint, messages bigint)
          JOIN queen.queue q ON q.qid = h.qid AND q.tenant = queen.current_tenant()
         CROSS JOIN LATERAL (SELECT w.name FROM queen.partition w WHERE w.pid = h.pid OFFSET 0) p
          LEFT JOIN queen.subscription s ON s.gid = h.gid
         -- Leave out a group that was dropped since, and an absent one that has arrived.
         WHERE h.messages > 0 AND (s.gid IS NOT NULL OR h.absent_group IN (
                   SELECT f.consumer_group FROM queen.first_poll f WHERE f.tenant = q.tenant
                    UNION SELECT f.consumer_group FROM queen.first_wait f WHERE f.tenant = q.tenant AND f.queue = q.name
                   EXCEPT SELECT g.name FROM queen.subscription g WHERE g.qid = q.qid))) AS held,
       (SELECT coalesce(jsonb_agg(jsonb_build_object('queue', q.name, 'group', s.name, 'partitions', h.empty_partitions)
                                  ORDER BY h.empty_partitions DESC), '[]')
          FROM json_to_recordset(m.held::json) h(gid bigint, empty_partitions bigint)
          JOIN queen.subscription s ON s.gid = h.gid
          JOIN queen.queue q ON q.qid = s.qid AND q.tenant = queen.current_tenant()
         WHERE h.empty_partitions > 0
           AND current_setting('queen.automatic_maintenance', true) IS DISTINCT FROM 'off') AS held_partitions
  FROM queen.maintenance_progress m
 -- A logical subscriber has its own row and that of the publisher.
 ORDER BY m.ended_at DESC NULLS LAST LIMIT 1;
COMMENT ON VIEW queen.maintenance IS 'When automatic maintenance (retention and cleanup) last ran in this database, for all tenants.';
COMMENT ON COLUMN queen.maintenance.ended_at IS 'When the last round over all queues ended. NULL before the first one.';
COMMENT ON COLUMN queen.maintenance.took IS 'How long the last round worked, without pauses between its steps.';
COMMENT ON COLUMN queen.maintenance.next_at IS 'When the next step is due.';
COMMENT ON COLUMN queen.maintenance.lost_hints IS 'How often due messages were hidden from pops until maintenance found them. Should be 0.';
COMMENT ON COLUMN queen.maintenance.behind IS 'For how long the current round has been due. 0 between rounds.';
COMMENT ON COLUMN queen.maintenance.held IS 'The groups that kept the most messages beyond completedRetentionSeconds in the last round or call of maintain, as [{"queue", "group", "messages", "partition", "offset"}]. The last two name a message that the group has not settled.';
COMMENT ON COLUMN queen.maintenance.held_partitions IS 'The groups that kept the most empty partitions in the last round, as [{"queue", "group", "partitions"}]. Each pops only by partition name, beside another reader.';
GRANT SELECT ON queen.maintenance TO queen_viewer, queen_sidecar;
