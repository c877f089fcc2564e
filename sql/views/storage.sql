-- Internal views of what is stored.

-- Internal: every stored value that can be encrypted. A test compares this list with the catalog. No role may select from
-- this view. is_encrypted is NULL for a segment, whose messages say so themselves.
CREATE VIEW queen.encryptable_value (place, tenant, queue, value, is_encrypted) AS
SELECT 'messages', q.tenant, q.name, s.data, NULL::boolean
  FROM queen.segment s JOIN queen.partition p USING (pid) JOIN queen.queue q USING (qid)
 UNION ALL
SELECT CASE WHEN t.cron IS NULL THEN 'scheduled messages' ELSE 'schedules' END, t.tenant, t.queue, convert_to(t.payload, 'UTF8'), t.is_encrypted
  FROM queen.timer t WHERE t.runs_left IS DISTINCT FROM 0
 UNION ALL
SELECT CASE WHEN r.status IN ('pending', 'approved') THEN 'dead letters' ELSE 'closed dead letters' END, r.tenant, r.queue, r.payload, r.is_encrypted
  FROM queen.dead_letter_record r
 UNION ALL
SELECT 'planned repairs', p.tenant, p.queue, p.repair_payload, coalesce(p.repair_is_encrypted, false)
  FROM queen.replay_plan p WHERE p.repair_payload IS NOT NULL
 UNION ALL
SELECT 'last jobs of flows', f.tenant, f.queue, convert_to(f.payload, 'UTF8'), f.is_encrypted
  FROM queen.flow f WHERE f.payload IS NOT NULL
 UNION ALL
SELECT 'results', k.tenant, k.queue, convert_to(k.value, 'UTF8'), k.is_encrypted
  FROM queen.kept_outcome k WHERE k.value IS NOT NULL
 UNION ALL
SELECT 'trace events', t.tenant, t.queue, convert_to(t.data, 'UTF8'), t.is_encrypted
  FROM queen.trace t
 UNION ALL
SELECT CASE WHEN v.is_result THEN 'results' ELSE 'progress reports' END, q.tenant, q.name, convert_to(v.value, 'UTF8'), v.is_encrypted
  FROM queen.job_value v JOIN queen.subscription s USING (gid) JOIN queen.queue q USING (qid) WHERE v.value IS NOT NULL;
COMMENT ON VIEW queen.encryptable_value IS 'Part of needed_keys and verify: every stored value that can be encrypted.';

-- Internal: the first and the last offset of each partition. No role may select from this view.
CREATE VIEW queen.partition_extent AS
SELECT p.qid,
       p.pid,
       p.name,
       p.partition_id,
       p.created_at,
       coalesce(t.upto + 1, 0)                               AS log_start,
       greatest(s.base + s.frames - 1, coalesce(t.upto, -1)) AS last_offset,   -- greatest() ignores NULL
       s.created_at                                          AS last_write_at
  FROM queen.partition p
  LEFT JOIN LATERAL (SELECT base, frames, created_at FROM queen.segment
                      WHERE pid = p.pid ORDER BY base DESC LIMIT 1) s ON true
  LEFT JOIN LATERAL (SELECT upto FROM queen.trimmed
                      WHERE pid = p.pid ORDER BY upto DESC LIMIT 1) t ON true;
COMMENT ON VIEW queen.partition_extent IS 'Part of the other views: first and last offset of each partition.';
