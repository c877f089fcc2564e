-- Part of flow_state: reads one flow, without checking the grants of a service.
--
-- The function is VOLATILE so that it sees what the calling statement has changed.
--
-- Arguments:
--   id  The flow's id.
-- Example: SELECT * FROM queen.flow_row(NULL);
-- Tables: queen.flow, queen.watched_job (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.flow_row(id uuid)
    RETURNS TABLE (flow_id uuid, name text, queue text, parent_id uuid, state text, total bigint, unfinished bigint,
                   completed bigint, dead bigint, cancelled bigint, skipped bigint, expired bigint, settled bigint,
                   created_at timestamptz, sealed_at timestamptz, ended_at timestamptz)
    LANGUAGE plpgsql VOLATILE ROWS 1
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
BEGIN
    RETURN QUERY
    SELECT f.flow_id, f.name, f.queue, f.parent_id, f.state, f.total, f.unfinished, f.completed, f.dead, f.cancelled, f.skipped,
           f.expired, f.settled, f.created_at, f.sealed_at, f.ended_at
      FROM queen.flows f WHERE f.flow_id = $1;
END
$$;

REVOKE ALL ON FUNCTION queen.flow_row(uuid) FROM PUBLIC;
