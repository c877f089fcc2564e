-- Lists the transactions that have been open for a minute and hold up messages, each with the statement that ends it.
--
-- The client of such a transaction has usually vanished or hangs. A transaction is listed in three cases, of which the
-- last two have no queue, and only the default tenant gets them:
--
-- - It holds messages whose lease has ended.
-- - It has used queen, and another session that uses queen waits for its locks.
-- - It has called begin_once or process_once, and has been idle for a minute, and since before any live lease began. So
--   it belongs to a handler that has lost its lease.
--
-- Result: The oldest first. pid is NULL for a prepared transaction. since is when it began or was prepared. waiting is the
--         number of sessions that wait for it. statement rolls it back, and does nothing to a later transaction of the
--         same session. It needs a superuser, the transaction's own login or, for a session, pg_signal_backend.
-- Errors: None.
-- Example: SELECT pid, login, since, queue, statement FROM queen.blocking_transactions();
-- Tables: pg_stat_activity, pg_prepared_xacts and pg_locks; queen.ready, queen.cursor, queen.delivery (read).
-- Locks: None.
-- Read-only: yes
-- Inherits: dlq_stats since 0.5.0
CREATE FUNCTION queen.blocking_transactions()
    RETURNS TABLE (pid int, login text, since timestamptz, queue text, consumer_group text, waiting bigint, statement text)
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER PARALLEL UNSAFE COST 1000 ROWS 10
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
DECLARE
    long_ago constant timestamptz := clock_timestamp() - interval '1 minute';
    is_default_tenant constant boolean := queen.current_tenant() = '00000000-0000-0000-0000-000000000001';
BEGIN
    RETURN QUERY
    WITH old(pid, transaction, login, since, idle_since, statement) AS MATERIALIZED (
        SELECT a.pid, a.backend_xid, a.usename, a.xact_start, CASE a.state WHEN 'idle in transaction' THEN a.state_change END,
               -- Every login sees backend_xid, so one without the right gets an error instead of no row.
               format('SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid = %s AND backend_xid %s;',
                      a.pid, coalesce('= ' || quote_literal(a.backend_xid), 'IS NULL'))
          FROM pg_stat_activity a
         WHERE a.datname = current_database() AND a.backend_type = 'client backend' AND a.xact_start < long_ago
           AND a.pid <> pg_backend_pid()
         UNION ALL
        SELECT NULL, p.transaction, p.owner, p.prepared, NULL, format('ROLLBACK PREPARED %L;', p.gid)
          FROM pg_prepared_xacts p WHERE p.database = current_database() AND p.prepared < long_ago),
    -- The rest is read only if there is an old transaction.
    held AS MATERIALIZED (SELECT l.* FROM pg_locks l WHERE EXISTS (SELECT FROM old)),
    -- A prepared transaction has no pid, so the lock on its own id tells which other locks it has.
    user_of_queen AS MATERIALIZED (
        SELECT l.virtualtransaction, l.pid, array_agg(l.transactionid::text) FILTER (WHERE l.granted) AS transactions,
               bool_or(NOT l.granted) AS waits,
               bool_or(c.oid = 'queen.processed_in_group'::regclass AND l.mode = 'RowExclusiveLock') AS is_handler
          FROM held l LEFT JOIN pg_class c
            ON c.oid = l.relation AND l.database = (SELECT d.oid FROM pg_database d WHERE d.datname = current_database())
         GROUP BY 1, 2 HAVING bool_or(c.relnamespace = 'queen'::regnamespace)),
    suspect AS MATERIALIZED (
        SELECT o.*, u.waits, u.is_handler,
               (SELECT count(DISTINCT w.pid)
                  FROM held w JOIN user_of_queen waiter ON waiter.pid = w.pid
                  JOIN held h ON h.virtualtransaction = u.virtualtransaction AND h.granted
                   AND (h.locktype, h.database, h.relation, h.transactionid, h.virtualxid, h.classid, h.objid)::text
                     = (w.locktype, w.database, w.relation, w.transactionid, w.virtualxid, w.classid, w.objid)::text
                 WHERE NOT w.granted AND coalesce(o.pid, 0) = ANY (pg_blocking_pids(w.pid))) AS waiting
          FROM old o JOIN user_of_queen u ON u.pid = o.pid OR u.pid IS NULL AND o.transaction::text = ANY (u.transactions)),
    overdue AS MATERIALIZED (SELECT l.* FROM queen.overdue_leases() l WHERE EXISTS (SELECT FROM suspect))
    SELECT s.pid, s.login::text COLLATE "default", s.since, l.queue, l.consumer_group, s.waiting, s.statement
      FROM suspect s LEFT JOIN overdue l ON l.transaction::text = s.transaction::text
     WHERE l.queue IS NOT NULL OR is_default_tenant AND NOT s.waits
       AND (s.waiting > 0 OR s.is_handler AND s.idle_since < long_ago
                             AND s.idle_since < (SELECT coalesce(queen.oldest_live_lease(), 'infinity')))
     ORDER BY s.since, s.pid, l.queue, l.consumer_group;
END
$$;

REVOKE ALL ON FUNCTION queen.blocking_transactions() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.blocking_transactions() TO queen_viewer, queen_sidecar;
