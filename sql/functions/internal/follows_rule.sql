-- Part of status and of the lists of jobs: returns whether the defaults of the database have a rule.
--
-- Arguments:
--   rule  The name of a variant of queen-core's Rule.
-- Example: SELECT queen.follows_rule('WaitReasonIsError');
-- Tables: queen.compatible_release (read).
-- Locks: None.
CREATE FUNCTION queen.follows_rule(rule text)
    RETURNS boolean
    LANGUAGE c STABLE STRICT PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'queen_follows_rule';

REVOKE ALL ON FUNCTION queen.follows_rule(text) FROM PUBLIC;
