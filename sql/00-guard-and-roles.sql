-- Checks the database and the schema before anything is created, then creates the roles.

-- CREATE EXTENSION uses the schema queen if it already exists. This script and the views would then use operators and
-- types that the owner of the schema has created there. So the schema must be empty and belong to a superuser, and no
-- other role may create objects in it.
DO $guard$
DECLARE
    owner  text;
    holder boolean;
    other  text;
BEGIN
    IF pg_catalog.getdatabaseencoding() OPERATOR(pg_catalog.<>) 'UTF8' THEN
        RAISE EXCEPTION 'queen needs a database with encoding UTF8, but this one has %', pg_catalog.getdatabaseencoding()
              USING ERRCODE = 'feature_not_supported',
                    HINT = 'Create one: CREATE DATABASE name ENCODING ''UTF8'' LOCALE ''C.UTF-8'' TEMPLATE template0;';
    END IF;

    SELECT r.rolname, r.rolsuper INTO STRICT owner, holder
      FROM pg_catalog.pg_namespace n
      JOIN pg_catalog.pg_roles r ON r.oid OPERATOR(pg_catalog.=) n.nspowner
     WHERE n.nspname OPERATOR(pg_catalog.=) 'queen';
    IF NOT holder THEN
        RAISE EXCEPTION 'schema "queen" belongs to "%", which is not a superuser', owner
              USING ERRCODE = 'insufficient_privilege',
                    DETAIL = 'The extension uses the objects in its schema, so their owner could run code as a superuser.',
                    HINT = 'Drop the schema, or take it over: ALTER SCHEMA queen OWNER TO CURRENT_USER;';
    END IF;

    SELECT coalesce(r.rolname, 'PUBLIC') INTO other
      FROM pg_catalog.pg_namespace n
     CROSS JOIN pg_catalog.aclexplode(n.nspacl) a
      LEFT JOIN pg_catalog.pg_roles r ON r.oid OPERATOR(pg_catalog.=) a.grantee
     WHERE n.nspname OPERATOR(pg_catalog.=) 'queen'
       AND a.privilege_type OPERATOR(pg_catalog.=) 'CREATE'
       AND a.grantee OPERATOR(pg_catalog.<>) n.nspowner
       -- Skip the check if this transaction has created the schema, because no other role could use it yet. If default
       -- privileges have granted the right, 90-revoke-default-rights.sql revokes it.
       AND pg_catalog.age(n.xmin) OPERATOR(pg_catalog.<>) 0
     LIMIT 1;
    IF other IS NOT NULL THEN
        RAISE EXCEPTION 'role "%" may create objects in schema "queen"', other
              USING ERRCODE = 'insufficient_privilege',
                    DETAIL = 'The extension uses the objects in its schema, so this role could run code as a superuser.',
                    HINT = pg_catalog.format('REVOKE CREATE ON SCHEMA queen FROM %s;', other);
    END IF;

    SELECT x.what INTO other
      FROM (SELECT pg_catalog.format('relation %s', c.relname) AS what FROM pg_catalog.pg_class c
             WHERE c.relnamespace OPERATOR(pg_catalog.=) 'queen'::pg_catalog.regnamespace
            UNION ALL
            SELECT pg_catalog.format('function %s', p.proname) FROM pg_catalog.pg_proc p
             WHERE p.pronamespace OPERATOR(pg_catalog.=) 'queen'::pg_catalog.regnamespace
            UNION ALL
            SELECT pg_catalog.format('type %s', t.typname) FROM pg_catalog.pg_type t
             WHERE t.typnamespace OPERATOR(pg_catalog.=) 'queen'::pg_catalog.regnamespace
            UNION ALL
            SELECT pg_catalog.format('operator %s', o.oprname) FROM pg_catalog.pg_operator o
             WHERE o.oprnamespace OPERATOR(pg_catalog.=) 'queen'::pg_catalog.regnamespace) x
     LIMIT 1;
    IF other IS NOT NULL THEN
        RAISE EXCEPTION 'schema "queen" is not empty: it contains the %', other
              USING ERRCODE = 'duplicate_object',
                    HINT = 'The extension needs an empty schema. Move or drop the objects in it, then try again.';
    END IF;
END
$guard$;

-- Roles belong to the whole cluster, so another database may have created them already, or may be creating them now.
-- DROP EXTENSION does not drop these roles. They cannot log in, so administrators grant them to logins.
--
--   queen_producer    pushes
--   queen_consumer    pops, waits and acknowledges
--   queen_viewer      reads views, messages and dead letters
--   queen_operator    as queen_viewer; also moves, deletes, replays, repairs and discards dead letters
--   queen_admin       as all of these; also manages queues and consumer groups, purges dead letters and runs maintenance
--   queen_sidecar     for the login of the sidecar, queen's HTTP server
DO $roles$
DECLARE
    role_name text;
    link      text[];
BEGIN
    FOREACH role_name IN ARRAY ARRAY['queen_producer', 'queen_consumer', 'queen_viewer', 'queen_operator', 'queen_admin',
                                     'queen_sidecar']
    LOOP
        IF pg_catalog.to_regrole(role_name) IS NULL THEN
            BEGIN
                EXECUTE pg_catalog.format('CREATE ROLE %I NOLOGIN', role_name);
            EXCEPTION WHEN duplicate_object OR unique_violation THEN
                NULL;   -- Another database has just created it.
            END;
        END IF;
    END LOOP;

    FOREACH link SLICE 1 IN ARRAY ARRAY[['queen_viewer', 'queen_operator'], ['queen_operator', 'queen_admin'],
                                        ['queen_producer', 'queen_admin'], ['queen_consumer', 'queen_admin']]
    LOOP
        IF NOT EXISTS (SELECT FROM pg_catalog.pg_auth_members m
                        WHERE m.roleid OPERATOR(pg_catalog.=) pg_catalog.to_regrole(link[1])
                          AND m.member OPERATOR(pg_catalog.=) pg_catalog.to_regrole(link[2])) THEN
            BEGIN
                EXECUTE pg_catalog.format('GRANT %I TO %I', link[1], link[2]);
            EXCEPTION WHEN unique_violation THEN
                NULL;
            END;
        END IF;
    END LOOP;
END
$roles$;

-- The members of queen_service may do only what queen.grant allows them. An update runs this block, too.
DO $service$
BEGIN
    IF pg_catalog.to_regrole('queen_service') IS NULL THEN
        CREATE ROLE queen_service NOLOGIN;
    ELSIF EXISTS (SELECT FROM pg_catalog.pg_roles r
                   WHERE r.rolname OPERATOR(pg_catalog.=) 'queen_service'
                     AND (r.rolcanlogin OR r.rolsuper
                          OR EXISTS (SELECT FROM pg_catalog.pg_auth_members m WHERE m.member OPERATOR(pg_catalog.=) r.oid))) THEN
        RAISE WARNING 'queen uses the existing role "queen_service" for services, but it can log in or has other roles'
              USING DETAIL = 'It keeps its other roles, and every service that you add to it inherits them.',
                    HINT = 'Before you use queen.grant, move your application to another login, and revoke the other roles of queen_service.';
    END IF;
EXCEPTION WHEN duplicate_object OR unique_violation THEN
    NULL;   -- Another database has just created it.
END
$service$;

-- Allow the sidecar to set queen.actor, because it authenticates its users, and the audit log must contain their names.
DO $actor$
BEGIN
    IF NOT pg_catalog.has_parameter_privilege('queen_sidecar', 'queen.actor', 'SET') THEN
        GRANT SET ON PARAMETER queen.actor TO queen_sidecar;
    END IF;
EXCEPTION WHEN unique_violation OR internal_error THEN
    NULL;   -- Another database has just granted it.
END
$actor$;

-- Warn of publications FOR ALL TABLES, because they include the tables of the extension.
DO $publication$
DECLARE
    publication text;
BEGIN
    SELECT p.pubname INTO publication FROM pg_catalog.pg_publication p WHERE p.puballtables LIMIT 1;
    IF publication IS NOT NULL THEN
        RAISE WARNING 'publication "%" is FOR ALL TABLES and publishes the tables of schema queen', publication
              USING DETAIL = 'Subscribers without the extension stop replicating all tables.',
                    HINT = 'Run CREATE EXTENSION queen on each subscriber and refresh its subscription, or publish FOR TABLES IN SCHEMA without schema queen.';
    END IF;
END
$publication$;

-- Warn of logins that look like those of backups. Nobody gets queen's tables unasked, because they have all payloads.
DO $backup$
DECLARE
    login text;
BEGIN
    FOR login IN
        WITH own AS MATERIALIZED (
            SELECT c.oid FROM pg_catalog.pg_class c
             WHERE c.relkind = 'r' AND c.relpersistence <> 't' AND c.oid >= 16384
               AND NOT EXISTS (SELECT FROM pg_catalog.pg_depend d WHERE (d.classid, d.objid, d.deptype) = (c.tableoid, c.oid, 'e')))
        SELECT r.rolname FROM pg_catalog.pg_roles r
         WHERE r.rolcanlogin AND NOT pg_catalog.pg_has_role(r.oid, 'pg_read_all_data', 'USAGE') AND EXISTS (SELECT FROM own)
           AND NOT EXISTS (SELECT FROM own t WHERE NOT pg_catalog.has_table_privilege(r.oid, t.oid, 'SELECT')
                                                OR pg_catalog.has_table_privilege(r.oid, t.oid, 'INSERT'))
    LOOP
        RAISE WARNING 'login "%" can read all tables but those of queen, so its pg_dump of this database will fail', login
              USING HINT = pg_catalog.format('If it makes your backups, run: GRANT USAGE ON SCHEMA queen TO %1$I; '
                  'GRANT SELECT ON ALL TABLES IN SCHEMA queen TO %1$I; GRANT SELECT ON ALL SEQUENCES IN SCHEMA queen TO %1$I;', login);
    END LOOP;
END
$backup$;

COMMENT ON SCHEMA queen IS
'queen, a message broker: queues with ordered partitions, consumer groups, leases and dead letters. SELECT queen.help() lists all functions.';
REVOKE ALL ON SCHEMA queen FROM PUBLIC;
GRANT USAGE ON SCHEMA queen
   TO queen_producer, queen_consumer, queen_viewer, queen_operator, queen_admin, queen_sidecar, queen_service;
