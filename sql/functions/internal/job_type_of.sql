-- Part of the lists of jobs: returns the job_type of a payload, unless it is redacted or no text.
--
-- Arguments:
--   payload  The payload, as a viewer may see it.
-- Example: SELECT queen.job_type_of('{"job_type": "send_email"}');
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.job_type_of(payload jsonb)
    RETURNS text
    LANGUAGE sql IMMUTABLE
    SET search_path = pg_catalog, pg_temp
    AS $$ SELECT nullif(left($1 ->> 'job_type', 255), '[REDACTED]') WHERE jsonb_typeof($1 -> 'job_type') = 'string' $$;

REVOKE ALL ON FUNCTION queen.job_type_of(jsonb) FROM PUBLIC;
