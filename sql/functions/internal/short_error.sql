-- Part of dlq_failures_v2 and status: cuts an error so that its cause stays.
--
-- Arguments:
--   error      A stored error. Its cause is in a line that begins with "caused by: ".
--   max_chars  The most characters of the result. If both parts are long, each gets half.
-- Example: SELECT queen.short_error(error, 200) FROM queen.dead_letter_record;
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.short_error(error text, max_chars int)
    RETURNS text
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    SET search_path = pg_catalog, pg_temp
    AS $$
    SELECT left(left(p.start, greatest($2 / 2, $2 - length($1) + length(p.start))) || substr($1, length(p.start) + 1), $2)
      FROM split_part($1, E'\ncaused by: ', 1) p(start)
$$;

REVOKE ALL ON FUNCTION queen.short_error(text, int) FROM PUBLIC;
