-- Part of the lists of jobs: writes a time as 19 digits of microseconds since 1970, which sort as a text.
--
-- Arguments:
--   at  The time.
-- Example: SELECT queen.time_key(now());
-- Tables: None.
-- Locks: None.
-- Test: SELECT queen.time_key('2026-01-01');
CREATE FUNCTION queen.time_key(at timestamptz)
    RETURNS text
    LANGUAGE sql STABLE
    SET search_path = pg_catalog, pg_temp
    AS $$ SELECT lpad(floor(extract(epoch FROM $1) * 1000000)::text, 19, '0') $$;

REVOKE ALL ON FUNCTION queen.time_key(timestamptz) FROM PUBLIC;
