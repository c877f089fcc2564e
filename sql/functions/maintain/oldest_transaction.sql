-- Returns how long the transaction has been running that most keeps vacuum from removing deleted rows.
--
-- While a transaction holds a snapshot, vacuum cannot remove rows that were deleted since, so queen's tables grow. The
-- function sees the transactions of all users, which the view pg_stat_activity hides from ordinary logins.
--
-- Result: The time since the transaction began. NULL if there is none.
-- Example: SELECT queen.oldest_transaction();
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.oldest_transaction()
    RETURNS interval
    LANGUAGE sql VOLATILE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
    SELECT clock_timestamp() - t.since
      FROM (SELECT a.xact_start AS since, a.backend_xmin AS xmin FROM pg_stat_activity a
             WHERE a.backend_xmin IS NOT NULL AND a.pid <> pg_backend_pid()
             UNION ALL
            SELECT p.prepared, p.transaction FROM pg_prepared_xacts p) t
     ORDER BY age(t.xmin) DESC, t.since
     LIMIT 1
$$;

REVOKE ALL ON FUNCTION queen.oldest_transaction() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.oldest_transaction() TO queen_viewer, queen_sidecar;
