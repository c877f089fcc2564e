-- Revokes all rights on the new objects from every role except their owner. ALTER DEFAULT PRIVILEGES may have granted
-- such rights when the objects were created. xtask/src/schema.rs moves the GRANT statements of the other files behind
-- this block, so that only the rights in these statements remain.
--
-- An update script must end with a copy of this block, followed by its GRANT statements. The block changes only objects
-- that this transaction has added to the extension. So rights that an administrator has granted since the installation
-- stay.
DO $rights$
DECLARE
    o record;
BEGIN
    FOR o IN
        SELECT x.kind, x.name,
               string_agg(DISTINCT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END, ', ') AS grantees
          FROM (SELECT 'SCHEMA' AS kind, n.nspname::text AS name, n.nspacl AS acl, n.nspowner AS owner
                  FROM pg_catalog.pg_namespace n
                 WHERE n.nspname = 'queen' AND age(n.xmin) <= 0
                UNION ALL
                SELECT CASE c.relkind WHEN 'S' THEN 'SEQUENCE' ELSE 'TABLE' END, c.oid::regclass::text, c.relacl, c.relowner
                  FROM pg_catalog.pg_class c
                  JOIN pg_catalog.pg_depend d ON d.classid = 'pg_class'::regclass AND d.objid = c.oid AND d.deptype = 'e'
                 WHERE c.relnamespace = 'queen'::regnamespace AND age(d.xmin) <= 0
                UNION ALL
                SELECT 'ROUTINE', p.oid::regprocedure::text, coalesce(p.proacl, acldefault('f', p.proowner)), p.proowner
                  FROM pg_catalog.pg_proc p
                  JOIN pg_catalog.pg_depend d ON d.classid = 'pg_proc'::regclass AND d.objid = p.oid AND d.deptype = 'e'
                 WHERE p.pronamespace = 'queen'::regnamespace AND age(d.xmin) <= 0
                UNION ALL
                SELECT 'TYPE', format_type(t.oid, NULL), t.typacl, t.typowner
                  FROM pg_catalog.pg_type t
                  JOIN pg_catalog.pg_depend d ON d.classid = 'pg_type'::regclass AND d.objid = t.oid AND d.deptype = 'e'
                 WHERE t.typnamespace = 'queen'::regnamespace AND age(d.xmin) <= 0) x
         CROSS JOIN aclexplode(x.acl) a
               -- Let PUBLIC use the types, because users could otherwise not declare columns and arguments of these
               -- types.
         WHERE a.grantee <> x.owner AND (a.grantee <> 0 OR x.kind <> 'TYPE')
         GROUP BY x.kind, x.name
    LOOP
        EXECUTE format('REVOKE ALL ON %s %s FROM %s', o.kind, o.name, o.grantees);
    END LOOP;
END
$rights$;
