-- Counts the messages of a queue by the time at which they were stored, for example for a plot. Fast on long queues.
--
-- The function reads neither payloads nor all messages, so it is fast on long queues. Its cost grows with the number of
-- partitions that were in use during the time range or in about the last minute, and of buckets that have messages.
--
-- Arguments:
--   queue   Queue name.
--   since   Start of the time range.
--   bucket  Length of a bucket, at least 1 second. Buckets are counted from midnight of the day of since, in the
--           session's time zone. So buckets of an hour begin at full hours, and the first one may begin before since.
--   until   End of the time range. The last bucket may end after it.
-- Result: One row for each bucket, in order: its start, and the number of messages that were stored in it. The number
--         is 0 if there were none, or if retention has deleted them.
-- Errors: QN013 (no such queue); 22023 (an argument is NULL, since or until is infinite, bucket is shorter than 1 second,
--         or the time range has more than 100000 buckets).
-- Example: SELECT * FROM queen.rate('orders', now() - interval '1 day', '1 hour');
-- Tables: queen.queue, queen.partition, queen.partition_summary, queen.segment, queen.trimmed (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.rate('orders');
CREATE FUNCTION queen.rate(
    queue text,
    since timestamptz DEFAULT now() - interval '1 hour',
    bucket interval DEFAULT '1 minute',
    until timestamptz DEFAULT now()
)
    RETURNS TABLE ("time" timestamptz, messages bigint)
    LANGUAGE c STABLE PARALLEL UNSAFE COST 10000 ROWS 60
    AS 'MODULE_PATHNAME', 'queen_rate';

REVOKE ALL ON FUNCTION queen.rate(text, timestamptz, interval, timestamptz) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.rate(text, timestamptz, interval, timestamptz) TO queen_viewer;
