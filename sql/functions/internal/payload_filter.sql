-- Part of other functions: reads the JSON path by which a filter selects payloads.
--
-- Arguments:
--   path  The path as the user has written it.
-- Errors: 42601 (the text is no JSON path); 22023 (the path never reads the payload, and is neither true nor false;
--         it is too long, or has more than two ** or keyvalue(), several lists of subscripts, 21 commas, or an exponent above 999).
-- Example: SELECT queen.payload_filter('$.order == 1040');
-- Tables: None.
-- Locks: None.
-- Read-only: yes
-- Inherits: search_messages since 0.2.0
CREATE FUNCTION queen.payload_filter(path text)
    RETURNS jsonpath
    LANGUAGE plpgsql STABLE STRICT
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    -- The path as PostgreSQL prints it, without its texts, keys and variables. A $ that is left stands for the payload.
    skeleton text;
BEGIN
    IF length(path) > 65536 THEN
        RAISE EXCEPTION 'the payload filter must have at most 65536 characters' USING ERRCODE = '22023';
    END IF;
    -- PostgreSQL prints every digit of a number. Look for numbers outside of texts and comments.
    IF regexp_replace(path, E'"(?:[^"\\\\]|\\\\.)*"|/[*](?:[^*]|[*]+[^*/])*[*]+/', ' ', 'g') ~* E'\\m[0-9][0-9_.]*e[+-]?[0-9_]{4}' THEN
        RAISE EXCEPTION 'an exponent in the payload filter must have at most 3 digits' USING ERRCODE = '22023';
    END IF;
    skeleton := regexp_replace(path::jsonpath::text, E'^strict |[$]?"([^"\\\\]|\\\\.)*"', '', 'g');
    -- An order number is a valid path, and would select every payload.
    IF strpos(skeleton, '$') = 0 AND skeleton NOT IN ('true', 'false') THEN
        RAISE EXCEPTION 'the payload filter never reads the payload, so it would select all or nothing; compare a field, '
                        'as in $.order == 1040, or all values, as in $.** == "acme"' USING ERRCODE = '22023';
    END IF;
    -- Each **, list of subscripts and keyvalue() multiplies the values, and nothing can interrupt PostgreSQL while it compares two sets.
    IF regexp_count(skeleton, '[*][*]') > 2 THEN
        RAISE EXCEPTION 'the payload filter must have at most two **; name the fields, or test several values behind one **, '
                        'as in exists($.** ? (@ == 1 || @ == 2))' USING ERRCODE = '22023';
    END IF;
    IF regexp_count(skeleton, ',') > 20 OR skeleton ~ ',.*[][].*,' THEN
        RAISE EXCEPTION 'the payload filter must have at most one list of subscripts, with at most 20 commas; use a range, '
                        'as in $.items[0 to 30]' USING ERRCODE = '22023';
    END IF;
    IF regexp_count(skeleton, 'keyvalue') > 2 THEN
        RAISE EXCEPTION 'the payload filter must have at most two keyvalue()' USING ERRCODE = '22023';
    END IF;
    RETURN path::jsonpath;
EXCEPTION WHEN syntax_error THEN
    -- The sidecar passes on no hints, so the advice is in the message.
    RAISE EXCEPTION 'the payload filter must be a JSON path, in which a field begins with $. and a text has double quotes, '
                    'such as $.order == 1040 or $.total > 100 && $.state == "paid"'
          USING ERRCODE = SQLSTATE, DETAIL = SQLERRM;
END
$$;

REVOKE ALL ON FUNCTION queen.payload_filter(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.payload_filter(text) TO queen_viewer, queen_sidecar;
