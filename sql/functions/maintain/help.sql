-- Lists the functions and views of queen by task, or describes one of them.
--
-- The list begins with the twelve functions that most programs need. Without an argument, it leaves out
-- those for libraries, the console and the sidecar.
-- The texts are the comments of the functions and views, which `\df+` and `\dv+` also show.
--
-- Arguments:
--   name  A function or view, for example push. An empty text lists all of them. If there is no function or view with this name,
--         the result lists those whose comment contains the word.
-- Result: Lines of text. The description of a function has its arguments, its comment with an example, and the roles
--         that may call it.
-- Example: SELECT queen.help('push');
-- Tables: None. The function reads PostgreSQL's catalog.
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.help(name text DEFAULT NULL)
    RETURNS SETOF text
    LANGUAGE plpgsql STABLE ROWS 100
    SET search_path = pg_catalog, pg_temp
    SET quote_all_identifiers = off
    AS $$
#variable_conflict use_column
DECLARE
    word text;
    item record;
BEGIN
    IF length($1) > 1000 THEN
        RAISE EXCEPTION 'name must have at most 1000 characters' USING ERRCODE = '22023';
    END IF;
    word := lower(regexp_replace(btrim(coalesce($1, '')), '^queen[.]|[(].*$', '', 'g'));
    FOR item IN
        SELECT p.oid, p.proname, p.prokind, p.proargnames, p.proargmodes, p.proacl, p.proowner,
               coalesce(p.proallargtypes, p.proargtypes::oid[]) AS types, obj_description(p.oid, 'pg_proc') AS comment,
               regexp_replace(pg_get_function_result(p.oid), 'queen[.]', '', 'g') AS result
          FROM pg_proc p WHERE p.pronamespace = 'queen'::regnamespace AND p.proname = word
    LOOP
        RETURN NEXT CASE item.prokind WHEN 'p' THEN 'CALL ' ELSE '' END || 'queen.' || item.proname || '(';
        RETURN QUERY
        SELECT '    ' || quote_ident(item.proargnames[a.n]) || ' ' || format_type(a.type, NULL)
               || coalesce(' = ' || regexp_replace(pg_get_function_arg_default(item.oid, a.n::int), E'::[a-z ]+(\\[\\])?$', ''), '')
          FROM unnest(item.types) WITH ORDINALITY a(type, n)
         WHERE coalesce(item.proargmodes[a.n], 'i') IN ('i', 'b')
         ORDER BY a.n;
        RETURN NEXT ')' || coalesce(' returns ' || item.result, '');
        RETURN NEXT '';
        RETURN QUERY SELECT regexp_split_to_table(item.comment, E'\n');
        RETURN QUERY
        SELECT 'Roles: ' || string_agg(a.grantee::regrole::text, ', ' ORDER BY a.grantee::regrole::text)
          FROM aclexplode(item.proacl) a WHERE a.grantee <> item.proowner HAVING count(*) > 0;
        RETURN;
    END LOOP;

    FOR item IN
        SELECT c.oid, c.relname, obj_description(c.oid, 'pg_class') AS comment
          FROM pg_class c WHERE c.relnamespace = 'queen'::regnamespace AND c.relkind = 'v' AND c.relname = word
    LOOP
        RETURN NEXT 'view queen.' || item.relname;
        RETURN NEXT '';
        RETURN NEXT item.comment;
        RETURN NEXT '';
        RETURN QUERY
        SELECT format('    %-24s %s', a.attname, split_part(col_description(item.oid, a.attnum), '. ', 1))
          FROM pg_attribute a WHERE a.attrelid = item.oid AND a.attnum > 0 ORDER BY a.attnum;
        RETURN;
    END LOOP;

    RETURN QUERY
    -- xtask fills in the tasks from sql/chapters.list.
    WITH task(n, title, is_for_users, names) AS (VALUES
        @TASKS@),
    listed(n, title, is_for_users, place, name) AS (
        SELECT t.n, t.title, t.is_for_users, m.place, m.name
          FROM task t CROSS JOIN regexp_split_to_table(t.names, ' ') WITH ORDINALITY m(name, place)),
    described(name, comment, acl) AS (
        SELECT p.proname, obj_description(p.oid, 'pg_proc'), p.proacl FROM pg_proc p WHERE p.pronamespace = 'queen'::regnamespace
        UNION ALL
        SELECT c.relname, obj_description(c.oid, 'pg_class'), c.relacl
          FROM pg_class c WHERE c.relnamespace = 'queen'::regnamespace AND c.relkind = 'v'),
    found(n, title, place, text) AS (
        SELECT coalesce(l.n, 99), coalesce(l.title, 'More'), l.place,
               format('    %-20s %s', d.name, rtrim(split_part(split_part(d.comment, E'\n', 1), '. ', 1), '.'))
          FROM described d
          LEFT JOIN listed l ON l.name = d.name
         WHERE strpos(lower(d.name || ' ' || d.comment), word) > 0
           AND ($1 IS NOT NULL OR l.is_for_users IS NOT FALSE)
               -- Functions without a task are public if a role other than queen_sidecar may call them.
           AND (l.name IS NOT NULL OR d.comment NOT LIKE 'Part of %' AND d.name NOT LIKE E'%\\_json' AND EXISTS (
                SELECT FROM aclexplode(d.acl) a WHERE a.grantee <> a.grantor AND a.grantee::regrole::text <> 'queen_sidecar')))
    SELECT f.text FROM (
        SELECT n, place, text FROM found
        UNION ALL
        SELECT DISTINCT n, 0, title FROM found) f
     ORDER BY f.n, f.place, f.text;

    IF NOT FOUND THEN
        RETURN NEXT format('No function, view or comment has the word "%s".', left(word, 64));
    END IF;
    RETURN NEXT '';
    IF $1 IS NULL THEN
        RETURN NEXT 'SELECT queen.help('''') also lists the functions for libraries, the console and the sidecar.';
    END IF;
    RETURN NEXT 'SELECT queen.help(''push'') describes one function or view.';
END
$$;

REVOKE ALL ON FUNCTION queen.help(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.help(text) TO queen_producer, queen_consumer, queen_viewer, queen_sidecar, queen_service;
