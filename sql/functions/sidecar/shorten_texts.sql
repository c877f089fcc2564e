-- Cuts the long texts in one item of a list, so that huge notes and reasons cannot make the list too large to send.
--
-- Arguments:
--   item   Any JSON, such as the detail of an entry of the audit log.
--   items  The length of the list. Each text keeps 1000000 characters divided by this number, and at least 2000.
-- Result: The item, in which a text that was cut ends with three dots.
-- Errors: None.
-- Example: SELECT queen.shorten_texts(detail, 100) FROM queen.dlq_events();
-- Tables: None.
-- Locks: None.
-- Read-only: yes
-- Inherits: dlq_list_json since 0.2.0
-- Test: SELECT queen.shorten_texts('1', 1);
CREATE FUNCTION queen.shorten_texts(item jsonb, items bigint)
    RETURNS jsonb
    LANGUAGE plpgsql IMMUTABLE STRICT
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    max_chars constant int := greatest(1000000 / greatest(items, 1), 2000);
BEGIN
    IF octet_length(item::text) <= max_chars THEN
        RETURN item;
    END IF;
    RETURN CASE
        WHEN jsonb_typeof(item) = 'object' THEN
            (SELECT jsonb_object_agg(m.key, queen.shorten_texts(m.value, items)) FROM jsonb_each(item) m)
        WHEN jsonb_typeof(item) = 'array' THEN
            (SELECT jsonb_agg(queen.shorten_texts(e.value, items) ORDER BY e.n)
               FROM jsonb_array_elements(item) WITH ORDINALITY e(value, n))
        WHEN length(item #>> '{}') > max_chars THEN to_jsonb(left(item #>> '{}', max_chars) || '...')
        ELSE item END;
END
$$;

REVOKE ALL ON FUNCTION queen.shorten_texts(jsonb, bigint) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.shorten_texts(jsonb, bigint) TO queen_viewer, queen_sidecar;
