-- The updates of queen and queen_shards begin with this block. They run as a superuser, and the owner of an object can
-- put code into it, such as a trigger or an overloaded function. Also, functions and views that run as an ordinary owner
-- could not use the new objects. What a role has attached stays when it loses the object, so that is refused, too.
-- Compiling the second query would take far longer than running it.
SET LOCAL jit = off;
DO $owners$
DECLARE
    -- docs/guides/upgrade.md has the same query. Array types and the row types of tables follow their base, and so do
    -- most sequences, which therefore come last.
    ordinary_owners constant text := $query$
SELECT r.rolname AS owner, 'ALTER ' || i.type || ' ' || i.identity || ' OWNER TO CURRENT_USER;' AS fix
  FROM (SELECT tableoid, oid, proowner FROM pg_proc
        UNION ALL SELECT tableoid, oid, relowner FROM pg_class
        UNION ALL SELECT tableoid, oid, nspowner FROM pg_namespace
        UNION ALL SELECT tableoid, oid, typowner FROM pg_type
                   WHERE typcategory <> 'A' AND typrelid NOT IN (SELECT oid FROM pg_class WHERE relkind <> 'c')
       ) o(class, id, owner)
  JOIN pg_roles r ON r.oid = o.owner AND NOT r.rolsuper, pg_identify_object(o.class, o.id, 0) i
 WHERE EXISTS (SELECT FROM pg_extension e WHERE e.extname IN ('queen', 'queen_shards')
                  AND ((o.class, o.id) = ('pg_namespace'::regclass::oid, e.extnamespace)
                       OR (o.class, o.id, e.oid) IN (SELECT classid, objid, refobjid FROM pg_depend WHERE deptype = 'e')))
 ORDER BY i.type = 'sequence', i.identity$query$;
    -- The guide has this query, too. It ignores the definitions of queen's functions and views, which the update replaces.
    ordinary_code constant text := $query$
WITH RECURSIVE schema(oid) AS (SELECT extnamespace FROM pg_extension WHERE extname IN ('queen', 'queen_shards')
), member(class, id) AS (
    SELECT d.classid, d.objid FROM pg_depend d JOIN pg_extension e ON e.oid = d.refobjid
     WHERE d.deptype = 'e' AND e.extname IN ('queen', 'queen_shards')
), reached(class, id) AS (
    SELECT class, id FROM member
    UNION SELECT tableoid, oid FROM pg_proc WHERE pronamespace IN (TABLE schema)
    UNION SELECT tableoid, oid FROM pg_operator WHERE oprnamespace IN (TABLE schema)
    UNION SELECT c.tableoid, c.oid FROM pg_cast c
           WHERE NOT EXISTS (SELECT FROM pg_type t WHERE t.oid IN (c.castsource, c.casttarget)
                                AND t.typnamespace NOT IN (TABLE schema UNION SELECT 'pg_catalog'::regnamespace))
    -- Go on to what is attached to an object, what it uses, the columns of a row type, and the children of a table.
    UNION SELECT l.* FROM reached, LATERAL (
        SELECT classid, objid FROM pg_depend WHERE (refclassid, refobjid) = (class, id) AND deptype IN ('a', 'i')
        UNION SELECT refclassid, refobjid FROM pg_depend
               WHERE (classid, objid) = (class, id) AND refclassid::regclass IN ('pg_proc', 'pg_operator', 'pg_type')
        UNION SELECT 'pg_class'::regclass, typrelid FROM pg_type WHERE (tableoid, oid) = (class, id) AND typrelid <> 0
        UNION SELECT class, inhrelid FROM pg_inherits WHERE ('pg_class'::regclass::oid, inhparent) = (class, id)) l
), risk(class, id, owner) AS (
    SELECT r.class, r.id, o.rolname
      FROM (SELECT class, id, class, id FROM reached
             WHERE (SELECT pronamespace FROM pg_proc WHERE (tableoid, oid) = (class, id)) IN (TABLE schema)
            UNION SELECT class, id, refclassid, refobjid FROM reached JOIN pg_depend ON (classid, objid) = (class, id)
           ) r(class, id, used_class, used_id)
      JOIN pg_proc p ON (p.tableoid, p.oid) = (r.used_class, r.used_id)
      JOIN pg_roles o ON o.oid = p.proowner AND NOT o.rolsuper
     WHERE (p.tableoid, p.oid) NOT IN (TABLE member) AND r.class <> 'pg_rewrite'::regclass
    -- A rule has statements of its own, and nothing records who wrote them.
    UNION SELECT class, id, NULL FROM reached JOIN pg_rewrite ON (tableoid, oid) = (class, id) WHERE rulename <> '_RETURN'
)
SELECT owner, i.type || ' ' || i.identity AS object, CASE
           WHEN i.type = 'table constraint' THEN format('ALTER TABLE %I.%I DROP CONSTRAINT %I', VARIADIC a.object_names)
           WHEN i.type = 'default value' THEN format('ALTER TABLE %I.%I ALTER %I DROP ', VARIADIC a.object_names)
                || (SELECT CASE attgenerated WHEN '' THEN 'DEFAULT' ELSE 'EXPRESSION' END
                      FROM pg_attrdef d JOIN pg_attribute ON (attrelid, attnum) = (adrelid, adnum) WHERE d.oid = id)
           WHEN i.type = 'domain constraint' THEN format('ALTER DOMAIN %s DROP CONSTRAINT %I', a.object_names[1], a.object_args[1])
           WHEN (class, id) IN (SELECT tableoid, oid FROM pg_type WHERE typtype = 'd') THEN 'ALTER DOMAIN ' || i.identity || ' DROP DEFAULT'
           ELSE 'DROP ' || upper(replace(i.type, ' object', '')) || ' ' || i.identity END || ';' AS fix
  FROM risk, pg_identify_object(class, id, 0) i, pg_identify_object_as_address(class, id, 0) a
 WHERE (class, id) NOT IN (TABLE member)
 ORDER BY class = 'pg_proc'::regclass, class = 'pg_operator'::regclass, i.identity$query$;
    new_owner oid := (SELECT CASE WHEN r.rolsuper THEN r.oid ELSE quote_ident(current_user)::regrole::oid END
                        FROM pg_extension e JOIN pg_roles r ON r.oid = e.extowner WHERE e.extname = 'queen');
    item      record;
    first     record;
    fixes     text;
BEGIN
    FOR item IN EXECUTE ordinary_owners LOOP
        -- A member of the superuser that gets the new objects can already alter these.
        CONTINUE WHEN pg_has_role(item.owner, new_owner, 'USAGE');
        RAISE EXCEPTION 'queen cannot be updated, because its owner % is not a superuser', quote_ident(item.owner)
              USING ERRCODE = 'object_not_in_prerequisite_state',
                    DETAIL = 'That role owns objects of the extension, so it could make the update run its code as a superuser.',
                    HINT = 'If that role uses queen, grant it the roles that it needs, such as queen_admin. '
                           'Take over queen''s objects with this statement, then repeat the command, which also checks what the '
                           'role has attached to them:'
                           || E'\nDO $fix$ DECLARE item record; BEGIN FOR item IN' || ordinary_owners
                           || E'\nLOOP EXECUTE item.fix; END LOOP; END $fix$;';
    END LOOP;
    FOR item IN EXECUTE ordinary_code LOOP
        CONTINUE WHEN pg_has_role(item.owner, new_owner, 'USAGE');
        IF fixes IS NULL THEN
            first := item;
        END IF;
        fixes := concat(fixes, E'\n', item.fix);
    END LOOP;
    IF fixes IS NOT NULL THEN
        RAISE EXCEPTION 'queen cannot be updated, because % could run code of an ordinary role as a superuser', first.object
              USING ERRCODE = 'object_not_in_prerequisite_state',
                    DETAIL = coalesce('The function belongs to ' || quote_ident(first.owner) || ', which is not a superuser.',
                                      'PostgreSQL does not record who has written a rule.'),
                    HINT = 'Remove each such object, then repeat the command. You can create them again afterwards:' || fixes;
    END IF;
END
$owners$;
