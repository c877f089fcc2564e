-- Part of status: returns whether somebody has decided that a queue keeps its settled messages for ever.
--
-- Arguments:
--   options  The column options of queen.queue.
-- Example: SELECT queen.keeps_history(options) FROM queen.queue;
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.keeps_history(options text)
    RETURNS boolean
    LANGUAGE c STABLE STRICT PARALLEL UNSAFE COST 1000
    AS 'MODULE_PATHNAME', 'queen_keeps_history';

REVOKE ALL ON FUNCTION queen.keeps_history(text) FROM PUBLIC;
