-- Replays all pending dead letters of a queue, and keeps their order within each key.
--
-- It moves each one as queen.dlq_move_v1 does, in one transaction. A message that has failed again after a replay keeps
-- the place of its original. The call works in batches, and costs about as much as a plan for the same dead letters. But pushes
-- to their partitions wait until the transaction ends, which takes seconds for tens of thousands. If producers cannot wait
-- that long, use queen.dlq_plan, which commits each batch, and has a rate and a canary.
--
-- Arguments:
--   queue           Queue name.
--   consumer_group  Replay only the dead letters of this consumer group. NULL means all groups.
--   filter          Further keys of the filter of queen.dlq_plan, such as {"code": "no_handler"}, or
--                   {"partition": "shop-4"} for one key.
--   if_overtaken    What to do if a replay would come after newer messages of its key, and so could overwrite newer data.
--                   refuse: fail. skip: leave those dead letters pending. replay: replay them, too.
-- Result: {"moved", "duplicate", "gone", "redacted", "overtaken"}. The first four count the results of queen.dlq_move_v1.
--         overtaken counts the dead letters that if_overtaken has skipped or replayed.
--         It can also have "warnings", as in that function.
-- Errors: 22023 (invalid filter); QN028 (a dead letter is overtaken); those of queen.dlq_move_v1. After an error, nothing is moved.
-- Example: SELECT queen.dlq_move_all('orders', if_overtaken => 'skip');
-- Tables: Those of queen.dlq_move_v1.
-- Locks: The dead letters, then their partitions, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.dlq_move_all('orders', 'nobody');
CREATE FUNCTION queen.dlq_move_all(queue text, consumer_group text DEFAULT NULL, filter jsonb DEFAULT NULL,
                                   if_overtaken text DEFAULT 'refuse')
    RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_dlq_move_all';

REVOKE ALL ON FUNCTION queen.dlq_move_all(text, text, jsonb, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_move_all(text, text, jsonb, text) TO queen_operator, queen_sidecar, queen_service;
