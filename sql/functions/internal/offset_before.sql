-- Part of the views: returns the offset of the last message of a partition that was stored before a given time.
--
-- The views call the function for consumer groups that have not popped from the partition yet. The function uses binary
-- search, because storage times rise with the offsets. With a subquery instead of a function, the planner would expect
-- a thousand times as many rows, and spend more time on JIT compilation than on the query.
--
-- Arguments:
--   of_pid    Internal id of the partition.
--   low       Offset of a message that was stored before start_at.
--   high      Offset of a later message that was stored at or after start_at.
--   start_at  The given time.
-- Result: The offset of this message, or low if the partition belongs to another tenant.
-- Example: SELECT queen.offset_before(1, -1, 100, now());
-- Tables: queen.segment, queen.partition, queen.queue (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: partitions, group_partitions since 0.1.0
-- Test: SELECT queen.offset_before(1, -1, 0, '2026-01-01');
CREATE FUNCTION queen.offset_before(of_pid bigint, low bigint, high bigint, start_at timestamptz)
    RETURNS bigint
    LANGUAGE plpgsql STABLE SECURITY DEFINER COST 10
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    middle record;
BEGIN
    IF NOT EXISTS (SELECT FROM queen.partition p JOIN queen.queue q ON q.qid = p.qid
                    WHERE p.pid = of_pid AND q.tenant = queen.current_tenant()) THEN
        RETURN low;
    END IF;
    WHILE high - low > 1 LOOP
        SELECT s.base, s.frames, s.created_at INTO middle
          FROM queen.segment s
         WHERE s.pid = of_pid AND s.base <= low + (high - low) / 2
         ORDER BY s.base DESC LIMIT 1;
        IF NOT FOUND OR middle.created_at < start_at THEN
            -- The middle may lie in a hole, also in one before the oldest message.
            low := greatest(middle.base + middle.frames - 1, low + (high - low) / 2);
        ELSE
            high := middle.base;
        END IF;
    END LOOP;
    RETURN low;
END
$$;

REVOKE ALL ON FUNCTION queen.offset_before(bigint, bigint, bigint, timestamptz) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.offset_before(bigint, bigint, bigint, timestamptz) TO queen_viewer, queen_sidecar;
