-- Part of dlq_effect: returns the ids of the pending dead letters that a replay plan would contain.
--
-- Arguments:
--   ids          The dead letters with these ids, as in queen.dlq_plan.
--   filter       The pending dead letters that match this filter, as in queen.dlq_plan.
--   max_records  Return at most this many ids.
-- Result: The ids.
-- Errors: 22023 (both or neither of ids and filter; invalid filter).
-- Example: SELECT queen.dlq_selected(NULL, '{"queue": "orders"}', 100);
-- Tables: queen.dead_letter_record (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.dlq_selected(ids uuid[], filter jsonb, max_records int)
    RETURNS uuid[]
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
    SELECT coalesce(array_agg(s.id ORDER BY s.n), '{}') FROM queen.dlq_select(queen.current_tenant(), $1, $2, $3) s
$$;

REVOKE ALL ON FUNCTION queen.dlq_selected(uuid[], jsonb, int) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_selected(uuid[], jsonb, int) TO queen_operator, queen_sidecar;
