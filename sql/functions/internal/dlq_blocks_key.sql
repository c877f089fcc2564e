-- Part of lists and exports: returns whether a dead letter blocks its key.
--
-- They ask for each row, and planning the view costs far more than reading it. PL/pgSQL keeps the plan.
--
-- Arguments:
--   dlq_id  Id of the dead letter.
-- Example: SELECT queen.dlq_blocks_key(id) FROM queen.dlq('orders');
-- Tables: Those of the view blocked_keys.
-- Locks: None.
CREATE FUNCTION queen.dlq_blocks_key(dlq_id uuid)
    RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET search_path = pg_catalog, pg_temp
    -- The tables may be small when the plan is made.
    SET enable_seqscan = off
    SET jit = off
    AS $$
BEGIN
    RETURN EXISTS (SELECT FROM queen.blocking_dead_letter b WHERE b.id = $1);
END
$$;

REVOKE ALL ON FUNCTION queen.dlq_blocks_key(uuid) FROM PUBLIC;
