-- The updates of queen and queen_shards begin with this block. They run as a superuser, and the owner of an object can
-- put code into it, such as a trigger or an overloaded function. Also, functions and views that run as an ordinary owner
-- could not use the new objects.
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
    new_owner oid := (SELECT CASE WHEN r.rolsuper THEN r.oid ELSE quote_ident(current_user)::regrole::oid END
                        FROM pg_extension e JOIN pg_roles r ON r.oid = e.extowner WHERE e.extname = 'queen');
    item      record;
BEGIN
    FOR item IN EXECUTE ordinary_owners LOOP
        -- A member of the superuser that gets the new objects can already alter these.
        CONTINUE WHEN pg_has_role(item.owner, new_owner, 'USAGE');
        RAISE EXCEPTION 'queen cannot be updated, because its owner % is not a superuser', quote_ident(item.owner)
              USING ERRCODE = 'object_not_in_prerequisite_state',
                    DETAIL = 'That role owns objects of the extension, so it could make the update run its code as a superuser.',
                    HINT = 'If that role uses queen, grant it the roles that it needs, such as queen_admin. '
                           'Take over queen''s objects with this statement, then repeat the command:'
                           || E'\nDO $fix$ DECLARE item record; BEGIN FOR item IN' || ordinary_owners
                           || E'\nLOOP EXECUTE item.fix; END LOOP; END $fix$;';
    END LOOP;
END
$owners$;
