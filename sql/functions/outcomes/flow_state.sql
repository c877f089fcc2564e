-- Returns the state and the counts of one flow, as in the view queen.flows, or no row.
--
-- Arguments:
--   id  The id that queen.open_flow returned.
-- Example: SELECT s.state, s.total, s.unfinished FROM queen.open_flow('reports', '{}') f, queen.flow_state(f) s;
-- Tables: queen.flow, queen.watched_job (read).
-- Locks: None.
-- Read-only: yes
-- Test: SELECT queen.flow_state(:flow_id);
CREATE FUNCTION queen.flow_state(id uuid)
    RETURNS TABLE (flow_id uuid, name text, queue text, parent_id uuid, state text, total bigint, unfinished bigint,
                   completed bigint, dead bigint, cancelled bigint, skipped bigint, expired bigint, settled bigint,
                   created_at timestamptz, sealed_at timestamptz, ended_at timestamptz)
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100 ROWS 1
    AS 'MODULE_PATHNAME', 'queen_flow_state';

REVOKE ALL ON FUNCTION queen.flow_state(uuid) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.flow_state(uuid) TO queen_producer, queen_viewer, queen_sidecar, queen_service;
