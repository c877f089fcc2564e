-- Lists what needs attention, the most harmful first. Returns one row for each problem of queen.status.
--
-- Most kinds are limited to their 10 worst rows. The manual's page "Monitoring" says what to do about each kind.
--
-- Result: severity is critical, warning or info; a check for monitoring leaves out info. queen.status explains the kinds.
--         description is the error, the reason or the remedy, if there is one. details has the item's other keys.
-- Errors: None.
-- Example: SELECT severity, kind, queue, count, description FROM queen.problems() WHERE severity <> 'info';
-- Tables: Those of status.
-- Locks: The call never waits for a lock.
-- Read-only: yes
-- Test: SELECT queen.problems();
CREATE FUNCTION queen.problems()
    RETURNS TABLE (severity text, kind text, queue text, consumer_group text, count bigint, since timestamptz, description text,
                   details jsonb)
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER COST 100000 ROWS 10
    SET search_path = pg_catalog, pg_temp
    AS $$
BEGIN
    RETURN QUERY
    SELECT a ->> 'severity', a ->> 'kind', a ->> 'queue', a ->> 'group', (a ->> 'count')::bigint, (a ->> 'since')::timestamptz,
           coalesce(a ->> 'text', a ->> 'reason'), jsonb_strip_nulls(a - '{severity, kind, queue, group, count, since, text}'::text[])
      FROM jsonb_array_elements(queen.status(0)::jsonb -> 'attention') a;
END
$$;

REVOKE ALL ON FUNCTION queen.problems() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.problems() TO queen_viewer, queen_sidecar;
