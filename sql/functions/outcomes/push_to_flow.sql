-- Pushes a message as queen.push does, as a member of a flow.
--
-- The message gets the header x-queen-flow with the flow's id. Its consumer can add members until it has acknowledged the
-- message, or in the same transaction. Each call adds one member. For a duplicate, the flow waits for the original. For many
-- members, use the key flowId of queen.push_items.
--
-- Arguments:
--   flow_id         The id that queen.open_flow returned.
--   queue           Any queue of this database.
--   payload         As in queen.push.
--   partition       As in queen.push.
--   transaction_id  As in queen.push.
--   trace_id        As in queen.push.
--   headers         As in queen.push.
--   delay           As in queen.push.
--   deliver_at      As in queen.push.
--   timer_key       As in queen.push. If a later push replaces the member, the flow waits for that message.
--   unique_until    As in queen.push.
-- Result: One row, as in queen.push.
-- Errors: Those of push; 22023 (there is no such flow); QN031 (it has finished).
-- Example: SELECT p.status, queen.seal_flow(f) FROM queen.open_flow('reports', '{}') f, queen.push_to_flow(f, 'pages', '{"page": 1}') p;
-- Tables: Those of push; queen.flow (read); queen.flow_member, queen.watched_job (written).
-- Locks: Those of push. The flow does not finish before the transaction ends. Others can add members meanwhile.
-- Read-only: no
-- Test: SELECT queen.push_to_flow(:flow_id, 'member', '1');
CREATE FUNCTION queen.push_to_flow(
    flow_id uuid,
    queue text,
    payload jsonb,
    partition text DEFAULT 'Default',
    transaction_id text DEFAULT NULL,
    trace_id uuid DEFAULT NULL,
    headers jsonb DEFAULT NULL,
    delay interval DEFAULT NULL,
    deliver_at timestamptz DEFAULT NULL,
    timer_key text DEFAULT NULL,
    unique_until text DEFAULT NULL
)
    RETURNS queen.push_result
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 100
    AS 'MODULE_PATHNAME', 'queen_push_to_flow';

REVOKE ALL ON FUNCTION queen.push_to_flow(uuid, text, jsonb, text, text, uuid, jsonb, interval, timestamptz, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.push_to_flow(uuid, text, jsonb, text, text, uuid, jsonb, interval, timestamptz, text, text) TO queen_producer, queen_service;
