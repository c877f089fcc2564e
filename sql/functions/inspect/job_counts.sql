-- Counts the scheduled, running and retrying messages quickly. It stops at 10000 scheduled ones.
--
-- For a filter, or to count waiting jobs too, use queen.count_jobs.
--
-- Arguments:
--   queue           Only this queue.
--   consumer_group  Only this group. Scheduled messages are for all groups.
-- Result: One row. A message counts once for each group that runs or retries it.
-- Errors: None.
-- Example: SELECT * FROM queen.job_counts('orders');
-- Tables: Those of depths; queen.timer (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.job_counts(queue text DEFAULT NULL, consumer_group text DEFAULT NULL,
                                 OUT scheduled bigint, OUT running bigint, OUT retrying bigint)
    LANGUAGE plpgsql STABLE SECURITY DEFINER COST 100000
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
BEGIN
    scheduled := (SELECT least(count(*), 10000) FROM queen.next_timers($1, NULL, 10000));
    SELECT coalesce(sum(r.last_offset - r.first_offset + 1) FILTER (WHERE r.running_since IS NOT NULL), 0),
           coalesce(sum(r.last_offset - r.first_offset + 1) FILTER (WHERE r.running_since IS NULL), 0)
      INTO running, retrying
      FROM queen.received_ranges($1, $2, NULL) r;
END
$$;

REVOKE ALL ON FUNCTION queen.job_counts(text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.job_counts(text, text) TO queen_viewer, queen_sidecar;
