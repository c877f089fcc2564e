-- Revokes all rights on the extension's objects from every role except their owner. ALTER DEFAULT PRIVILEGES may have
-- granted such rights when the objects were created. xtask/src/schema.rs moves the GRANT statements of the other files
-- behind this block, so that only the rights in these statements remain. An update runs both again, and then repeats
-- what administrators have granted and revoked (update/frame.sql).
DO $rights$
DECLARE
    o record;
BEGIN
    FOR o IN
        WITH member AS (SELECT d.classid, d.objid FROM pg_catalog.pg_depend d
                          JOIN pg_catalog.pg_extension e ON e.oid = d.refobjid
                         WHERE d.deptype = 'e' AND e.extname = 'queen')
        SELECT x.kind, x.name,
               string_agg(DISTINCT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END, ', ') AS grantees
          FROM (SELECT 'SCHEMA' AS kind, n.nspname::text AS name, n.nspacl AS acl, n.nspowner AS owner
                  FROM pg_catalog.pg_namespace n
                 WHERE n.nspname = 'queen'
                UNION ALL
                SELECT CASE c.relkind WHEN 'S' THEN 'SEQUENCE' ELSE 'TABLE' END, c.oid::regclass::text, c.relacl, c.relowner
                  FROM pg_catalog.pg_class c JOIN member m ON m.classid = 'pg_class'::regclass AND m.objid = c.oid
                UNION ALL
                SELECT 'ROUTINE', p.oid::regprocedure::text, coalesce(p.proacl, acldefault('f', p.proowner)), p.proowner
                  FROM pg_catalog.pg_proc p JOIN member m ON m.classid = 'pg_proc'::regclass AND m.objid = p.oid
                UNION ALL
                SELECT 'TYPE', format_type(t.oid, NULL), t.typacl, t.typowner
                  FROM pg_catalog.pg_type t JOIN member m ON m.classid = 'pg_type'::regclass AND m.objid = t.oid) x
         CROSS JOIN aclexplode(x.acl) a
               -- Let PUBLIC use the types, because users could otherwise not declare columns and arguments of these
               -- types.
         WHERE a.grantee <> x.owner AND (a.grantee <> 0 OR x.kind <> 'TYPE')
         GROUP BY x.kind, x.name
    LOOP
        EXECUTE format('REVOKE ALL ON %s %s FROM %s CASCADE', o.kind, o.name, o.grantees);
    END LOOP;
END
$rights$;
