-- Part of checkup: lists the services with a grant whose other roles or single grants reach all queues.
--
-- Result: One row for each such role, and one for PUBLIC, with the statements that revoke those rights.
-- Example: SELECT * FROM queen.wide_services();
-- Tables: queen.queue_grant, queen.service_role (read); PostgreSQL's catalog.
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.wide_services()
    RETURNS TABLE (service text, statement text)
    LANGUAGE plpgsql STABLE ROWS 10
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
BEGIN
    RETURN QUERY
    WITH member AS MATERIALIZED (
        SELECT r.oid, r.rolname FROM pg_roles r
         WHERE NOT r.rolsuper AND EXISTS (SELECT FROM queen.service_role s WHERE pg_has_role(r.oid, s.role, 'USAGE'))),
    granted AS MATERIALIZED (
        SELECT m.oid FROM member m
         WHERE EXISTS (SELECT FROM queen.queue_grant g WHERE g.tenant = queen.current_tenant() AND pg_has_role(m.oid, g.role, 'USAGE'))),
    wide AS MATERIALIZED (
        SELECT a.grantee, string_agg(format('queen.%I', p.proname), ', ' ORDER BY p.proname) AS functions
          FROM pg_proc p CROSS JOIN aclexplode(p.proacl) a
         WHERE p.pronamespace = 'queen'::regnamespace AND a.grantee NOT IN (SELECT s.role::oid FROM queen.service_role s)
         GROUP BY a.grantee)
    SELECT m.rolname::text COLLATE "default", string_agg(format('REVOKE %s FROM %I;', x.what, m.rolname), ' ' ORDER BY x.what) COLLATE "default"
      FROM member m
     CROSS JOIN LATERAL (
           SELECT 'ALL ON ROUTINE ' || w.functions FROM wide w WHERE w.grantee = m.oid
            UNION
           -- A parent that is a service itself gets a row of its own.
           SELECT l.roleid::regrole::text FROM pg_auth_members l JOIN wide w ON pg_has_role(l.roleid, w.grantee, 'USAGE')
            WHERE l.member = m.oid AND l.roleid NOT IN (SELECT o.oid FROM member o)) x(what)
     WHERE EXISTS (SELECT FROM granted g WHERE pg_has_role(g.oid, m.oid, 'USAGE'))
     GROUP BY m.rolname
     UNION ALL
    SELECT 'PUBLIC', format('REVOKE ALL ON ROUTINE %s FROM PUBLIC;', w.functions) COLLATE "default"
      FROM wide w WHERE w.grantee = 0 AND EXISTS (SELECT FROM granted)
     ORDER BY 1;
END
$$;

REVOKE ALL ON FUNCTION queen.wide_services() FROM PUBLIC;
