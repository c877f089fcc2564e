-- Part of the update and of checkup: lists the roles that could dump an earlier release, but cannot read what was added since.
--
-- A role is left out if it would inherit the right from another one in the list.
--
-- Result: One row for each role, with the statement that grants what it lacks.
-- Example: SELECT * FROM queen.missing_backup_rights();
-- Tables: queen.version_history (read); PostgreSQL's catalog.
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.missing_backup_rights()
    RETURNS TABLE (reader text, statement text)
    LANGUAGE plpgsql STABLE ROWS 1
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
BEGIN
    RETURN QUERY
    WITH dumped AS MATERIALIZED (
        SELECT r.release, c.oid, c.relname, c.relkind, c.relacl
          FROM (VALUES @DUMPED_BY_RELEASE@) r(release, names)
         CROSS JOIN unnest(r.names) t(name) JOIN pg_class c ON c.oid = to_regclass('queen.' || t.name)),
    access AS MATERIALIZED (
        SELECT r.oid AS role, r.rolname, d.release, d.relname, d.relkind, has_table_privilege(r.oid, d.oid, 'SELECT') AS may_read
          FROM pg_roles r, dumped d
         WHERE has_table_privilege(r.oid, 'queen.segment', 'SELECT')
           AND (r.rolcanlogin OR r.oid IN (SELECT (aclexplode(g.relacl)).grantee FROM dumped g))),
    first_gap AS (
        SELECT a.role, min(a.release) AS release FROM access a WHERE NOT a.may_read AND a.relkind = 'r'
         GROUP BY a.role HAVING min(a.release) > (SELECT min(d.release) FROM dumped d)),
    missing AS MATERIALIZED (
        SELECT a.role, a.rolname, a.relname FROM access a JOIN first_gap g ON g.role = a.role AND g.release <= a.release
         WHERE NOT a.may_read
           -- An administrator has withheld a table on purpose if it was installed together with one that the role can read.
           AND (a.release > ANY (SELECT string_to_array(coalesce(v.updated_from, v.version), '.')::int[] FROM queen.version_history v)
                OR NOT EXISTS (SELECT FROM access o WHERE o.role = a.role AND o.release >= a.release AND o.may_read)))
    SELECT m.rolname::text COLLATE "default",
           format('GRANT SELECT ON %s TO %I;', string_agg(format('queen.%I', m.relname), ', ' ORDER BY m.relname), m.rolname) COLLATE "default"
      FROM missing m
     WHERE NOT EXISTS (SELECT FROM missing p WHERE p.relname = m.relname AND p.role <> m.role AND pg_has_role(m.role, p.role, 'USAGE'))
     GROUP BY m.rolname ORDER BY m.rolname;
END
$$;

REVOKE ALL ON FUNCTION queen.missing_backup_rights() FROM PUBLIC;
