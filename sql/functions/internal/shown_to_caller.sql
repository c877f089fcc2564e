-- Part of views and other functions: masks the secrets in a replay plan, an entry of the audit log or a note, if the caller is a viewer.
--
-- Arguments:
--   data  The plan, the entry, or a text as a JSON string.
-- Result: For a viewer, the JSON with "[REDACTED]" in place of secrets and of hashes of payloads. For others, the same JSON.
-- Example: SELECT queen.shown_to_caller('{"password": "x"}');
-- Tables: None.
-- Locks: None.
-- Read-only: yes
-- Inherits: replay_plans, discard_requests since 0.9.0
CREATE FUNCTION queen.shown_to_caller(data jsonb)
    RETURNS jsonb
    LANGUAGE c STABLE STRICT PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_shown_to_caller';

REVOKE ALL ON FUNCTION queen.shown_to_caller(jsonb) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.shown_to_caller(jsonb) TO queen_viewer, queen_sidecar;
