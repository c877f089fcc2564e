-- Flows and their progress.

CREATE VIEW queen.flows WITH (security_barrier) AS
SELECT f.flow_id,
       f.name,
       f.queue,
       f.parent_id,
       CASE WHEN f.cancelled_at IS NOT NULL THEN 'cancelled' WHEN f.ended_at IS NOT NULL THEN 'finished'
            WHEN f.sealed_at IS NOT NULL THEN 'sealed' ELSE 'open' END AS state,
       m.unfinished + f.completed + f.dead + f.cancelled + f.skipped + f.expired + f.settled AS total,
       m.unfinished,
       f.completed,
       f.dead,
       f.cancelled,
       f.skipped,
       f.expired,
       f.settled,
       f.created_at,
       f.sealed_at,
       f.ended_at,
       f.consumer_group,
       f.keeps_members,
       f.stops_on_failure,
       f.ended_at IS NULL AND f.cancelled_at IS NULL AND EXISTS (
           WITH RECURSIVE nested(flow_id, has_failed) AS (
               SELECT f.flow_id, f.stops_on_failure AND f.dead + f.expired > 0
                UNION ALL
               SELECT c.flow_id, c.stops_on_failure AND c.dead + c.expired > 0
                 FROM nested n, LATERAL (SELECT k.flow_id, k.stops_on_failure, k.dead, k.expired FROM queen.flow k
                                          WHERE k.parent_id = n.flow_id AND k.ended_at IS NULL AND k.cancelled_at IS NULL OFFSET 0) c)
           SELECT FROM nested WHERE has_failed) AS is_stopped
  FROM queen.flow f
  LEFT JOIN LATERAL (SELECT count(*) FROM queen.watched_job w WHERE w.watcher = f.flow_id AND f.ended_at IS NULL) m(unfinished) ON true
 WHERE f.tenant = (SELECT queen.current_tenant());
COMMENT ON VIEW queen.flows IS 'Flows of the current tenant with their progress, until seven days after their end.';
COMMENT ON COLUMN queen.flows.flow_id IS 'Id of the flow, and message id of its last job.';
COMMENT ON COLUMN queen.flows.name IS 'The name that open_flow has got.';
COMMENT ON COLUMN queen.flows.queue IS 'Queue of the last job.';
COMMENT ON COLUMN queen.flows.parent_id IS 'The flow of which the last job is a member.';
COMMENT ON COLUMN queen.flows.state IS 'open, sealed, finished (the last job is pushed) or cancelled (it never will be).';
COMMENT ON COLUMN queen.flows.total IS 'Number of members.';
COMMENT ON COLUMN queen.flows.unfinished IS 'Members that have not ended, or are not counted yet.';
COMMENT ON COLUMN queen.flows.completed IS 'Members that a consumer has completed.';
COMMENT ON COLUMN queen.flows.dead IS 'Members that have failed for the last time. With stops_on_failure or keeps_members, a replay changes that.';
COMMENT ON COLUMN queen.flows.cancelled IS 'Members that were cancelled, or dropped with their queue.';
COMMENT ON COLUMN queen.flows.skipped IS 'Members that their group was moved past, or began behind.';
COMMENT ON COLUMN queen.flows.expired IS 'Members whose deadline has passed, or that retention has deleted first.';
COMMENT ON COLUMN queen.flows.settled IS 'Members that have ended in a way that queen does not know.';
COMMENT ON COLUMN queen.flows.created_at IS 'When the flow was opened.';
COMMENT ON COLUMN queen.flows.sealed_at IS 'When it was sealed or cancelled.';
COMMENT ON COLUMN queen.flows.ended_at IS 'When its last member was counted after that.';
COMMENT ON COLUMN queen.flows.consumer_group IS 'The group that must settle its members. NULL means all that read them.';
COMMENT ON COLUMN queen.flows.keeps_members IS 'As set by configure_flow.';
COMMENT ON COLUMN queen.flows.stops_on_failure IS 'Whether the last job runs only if all members are completed. configure_flow can turn that off.';
COMMENT ON COLUMN queen.flows.is_stopped IS 'Whether its last job waits for the replay of a member, also of a flow within it.';
GRANT SELECT ON queen.flows TO queen_viewer, queen_sidecar;
