-- Part of status: returns the open transactions that hold up others.
--
-- Arguments:
--   now  The time of the call.
-- Example: SELECT * FROM queen.transaction_problems(CURRENT_TIMESTAMP);
-- Read-only: yes
CREATE FUNCTION queen.transaction_problems(now timestamptz)
    RETURNS TABLE (severity text, harm numeric, urgency int, since timestamptz, item json)
    LANGUAGE plpgsql STABLE ROWS 10
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    SELECT CASE WHEN b.since < now - interval '5 minutes' THEN 'critical' ELSE 'warning' END,
           1 + b.waiting::numeric, 1, b.since, json_build_object(
               'kind', 'blocking_transaction', 'queue', b.queue, 'group', b.consumer_group, 'since', b.since,
               'pid', b.pid, 'statement', b.statement,
               'text', format(CASE WHEN b.pid IS NULL
                                   THEN 'A prepared transaction of %2$s has been undecided for %3$s seconds, and %4$s. '
                                        'Commit it if its transaction manager has decided so. Otherwise roll it back: %5$s'
                                   ELSE 'Session %s of %s has had a transaction open for %s seconds, and %s. '
                                        'If its client has vanished or hangs, roll it back: %s' END,
                              b.pid, b.login, round(extract(epoch FROM now - b.since)),
                              CASE WHEN b.queue IS NOT NULL THEN 'holds messages whose lease has ended'
                                   WHEN b.waiting > 0 THEN 'other sessions wait for it'
                                   ELSE 'keeps the locks of a handler that has lost its lease' END,
                              b.statement))
      FROM queen.blocking_transactions() b LIMIT 10;
END
$$;

REVOKE ALL ON FUNCTION queen.transaction_problems(timestamptz) FROM PUBLIC;
