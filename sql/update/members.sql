(SELECT x.* FROM (
    SELECT 'ROUTINE' AS kind, 'queen.' || quote_ident(proname) AS name, 'pg_proc'::regclass::oid AS class, oid,
           proacl AS acl, proowner AS owner
      FROM pg_proc WHERE pronamespace = 'queen'::regnamespace
     UNION ALL
    SELECT CASE relkind WHEN 'S' THEN 'SEQUENCE' WHEN 'v' THEN 'VIEW' ELSE 'TABLE' END, 'queen.' || quote_ident(relname),
           'pg_class'::regclass, oid, relacl, relowner
      FROM pg_class WHERE relnamespace = 'queen'::regnamespace AND relkind IN ('r', 'v', 'S')
     UNION ALL
    SELECT 'SCHEMA', nspname, 'pg_namespace'::regclass, oid, nspacl, nspowner FROM pg_namespace WHERE nspname = 'queen') x
  WHERE x.kind = 'SCHEMA'
     OR (x.class, x.oid) IN (SELECT d.classid, d.objid FROM pg_depend d JOIN pg_extension e ON e.oid = d.refobjid
                              WHERE d.deptype = 'e' AND e.extname = 'queen'))
