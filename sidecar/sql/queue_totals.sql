-- Returns the `totals` of queue.sql for all partitions of the queue $1, or no row if it does not exist.
WITH dead AS MATERIALIZED (
    SELECT d.partition_id, d.dead_letters FROM queen.dlq_partitions d WHERE d.queue = $1::text),
dead_sums AS MATERIALIZED (
    -- A dead letter can outlive its message, so a partition may have more of them than settled messages.
    SELECT coalesce(sum(d.dead_letters), 0) AS dead_letters,
           coalesce(sum(least(d.dead_letters, l.last_offset - l.log_start + 1 - l.pending - l.processing)), 0) AS stored
      FROM queen.partition_list($1::text, partition_ids => ARRAY(SELECT partition_id FROM dead)) l
      JOIN dead d ON d.partition_id = l.partition_id)
SELECT json_build_object(
           'total', q.messages, 'pending', q.pending + q.processing, 'processing', q.processing,
           'completed', greatest(q.messages - q.pending - q.processing - d.stored, 0),
           'failed', NULL, 'deadLetter', d.dead_letters)::text
  FROM queen.queues q
 CROSS JOIN dead_sums d
 WHERE q.queue = $1::text
