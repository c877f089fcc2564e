\echo Use "ALTER EXTENSION queen UPDATE" to load this file. \quit

-- Leads from every release to @VERSION@. xtask/src/update/ fills in the words between at signs.

SET LOCAL search_path = pg_catalog, pg_temp;
-- This script compares definitions as texts, and reads arrays from texts.
SET LOCAL quote_all_identifiers = off;
SET LOCAL standard_conforming_strings = on;
SET LOCAL array_nulls = on;

-- A snapshot from before the locks would hide the newest rows from the steps that convert them.
DO $isolation$
BEGIN
    IF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        RAISE EXCEPTION 'queen cannot be updated in a REPEATABLE READ or SERIALIZABLE transaction'
              USING ERRCODE = 'object_not_in_prerequisite_state',
                    HINT = 'Run SET default_transaction_isolation = ''read committed'', then repeat the command.';
    END IF;
END
$isolation$;

@OWNERS@
-- Refuse while this session runs another library, which would not understand the new tables.
DO $library$
DECLARE
    loaded text := 'an older version';
BEGIN
    BEGIN
        CREATE FUNCTION queen.loaded_version() RETURNS text LANGUAGE c AS 'MODULE_PATHNAME', 'queen_begin_update';
        loaded := queen.loaded_version();
        DROP FUNCTION queen.loaded_version();
    EXCEPTION WHEN undefined_function THEN
        NULL;
    END;
    IF loaded <> '@VERSION@' THEN
        RAISE EXCEPTION 'queen cannot be updated to @VERSION@, because PostgreSQL still runs the library of %', loaded
              USING ERRCODE = 'object_not_in_prerequisite_state', HINT = 'Restart PostgreSQL, then repeat the command.';
    END IF;
END
$library$;

@REFUSE_ROUTER@
DO $update$
DECLARE
    from_release    text;
    first_step      int;
    added_columns   text;
    outdated        text[] := '{}';    -- functions and views that cannot be replaced in place
    set_aside       oid[] := '{}';
    suffix          text;
    dependents      text;
    changed_rights  jsonb;
    initial_rights  pg_init_privs[];
    initial_holders pg_shdepend[];
    item            record;
    caller          constant text := current_setting('role');
    lock_timeout    constant text := current_setting('lock_timeout');
BEGIN
-- Find the release by its functions and columns. The number is not enough, because 0.0.1 calls itself 0.1.0.
WITH routines AS (SELECT array_agg(m.name) AS names FROM @MEMBERS@ m WHERE m.kind = 'ROUTINE'),
     columns AS (SELECT array_agg('queen.' || c.relname || '.' || a.attname) AS names
                   FROM @MEMBERS@ m JOIN pg_class c ON c.oid = m.oid JOIN pg_attribute a ON a.attrelid = m.oid
                  WHERE m.kind = 'TABLE' AND a.attnum > 0 AND a.attislocal AND NOT a.attisdropped)
SELECT r.step, r.version, (SELECT string_agg(n, ', ' ORDER BY n) FROM unnest(c.names) n WHERE n <> ALL (r.columns))
  INTO first_step, from_release, added_columns
  FROM routines f, columns c,
       (VALUES @CATALOGS@) r(step, version, routines, columns)
 WHERE ARRAY(SELECT replace(n, '"', '') FROM unnest(f.names) n ORDER BY 1) = ARRAY(SELECT unnest(r.routines) ORDER BY 1)
   AND c.names @> r.columns
   -- Later releases may differ only in the bodies of their functions, and their number is right.
   AND (r.version = '@FROM@' OR (r.version, '@FROM@') = ('0.0.1', '0.1.0'));
IF from_release IS NULL THEN
    RAISE EXCEPTION 'queen cannot be updated, because its functions or columns in this database are not those of a release'
          USING ERRCODE = 'object_not_in_prerequisite_state',
                HINT = 'Undo changes to the objects of the extension. For an unreleased build, dump the database, and restore it into a new one.';
END IF;
IF added_columns IS NOT NULL THEN
    RAISE WARNING 'these columns do not belong to queen: %', added_columns
          USING HINT = 'Drop them, because a dump cannot restore their tables.';
END IF;

IF getdatabaseencoding() <> 'UTF8' THEN
    RAISE WARNING 'this database has the encoding %, in which queen handles only ASCII text', getdatabaseencoding()
          USING HINT = 'Dump it, and restore it into a database with UTF8.';
END IF;

-- Take all locks at once, and give them back if one is not free. Otherwise a query that reads several of these
-- relations could deadlock with the update. The short deadlock_timeout cancels autovacuum in time.
SET LOCAL deadlock_timeout = '50ms';
SET LOCAL lock_timeout = '200ms';
FOR attempt IN 1..150 LOOP
    BEGIN
        -- LOCK TABLE would also lock what a view reads, such as pg_authid, and so stop each login to the server.
        EXECUTE (SELECT string_agg(CASE m.kind WHEN 'VIEW' THEN format('ALTER VIEW %s OWNER TO %s', m.name, m.owner::regrole)
                                               ELSE 'LOCK TABLE ' || m.name END, '; ' ORDER BY m.kind DESC)
                   FROM @MEMBERS@ m WHERE m.kind IN ('VIEW', 'TABLE'));
        EXIT;
    EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
        IF attempt = 150 THEN
            RAISE EXCEPTION 'queen cannot be updated, because another transaction keeps using its tables'
                  USING ERRCODE = 'lock_not_available',
                        HINT = 'End that transaction or dump (see pg_stat_activity and pg_prepared_xacts), then repeat the command.';
        END IF;
        PERFORM pg_sleep(0.2);
    END;
END LOOP;
PERFORM set_config('lock_timeout', lock_timeout, true);

-- Check again, because the right TRIGGER let a role attach code until the tables were locked.
@OWNERS@
-- New objects get the owner of the others.
PERFORM set_config('role', r.rolname, true) FROM pg_extension e JOIN pg_roles r ON r.oid = e.extowner
 WHERE e.extname = 'queen' AND r.rolsuper;

-- Remember what administrators have granted and revoked since the installation.
SELECT jsonb_agg(to_jsonb(d) || jsonb_build_object('name', m.name)) INTO changed_rights
  FROM @MEMBERS@ m
  LEFT JOIN pg_init_privs i ON (i.classoid, i.objoid, i.objsubid) = (m.class, m.oid, 0),
       LATERAL ((SELECT true AS granted, a.grantee, a.privilege_type, a.is_grantable, m.class FROM aclexplode(m.acl) a
                 EXCEPT SELECT true, a.grantee, a.privilege_type, a.is_grantable, m.class FROM aclexplode(i.initprivs) a)
                UNION ALL
                (SELECT false, a.grantee, a.privilege_type, false, m.class FROM aclexplode(i.initprivs) a
                 EXCEPT SELECT false, a.grantee, a.privilege_type, false, m.class FROM aclexplode(m.acl) a)) d
 -- Before PostgreSQL 17, the initial rights can name a former owner that was dropped.
 WHERE d.grantee <> m.owner AND (d.grantee = 0 OR d.grantee IN (SELECT oid FROM pg_roles));

@STEPS@
@INHERITED_RIGHTS@
-- Rename the outdated objects, because other objects may still depend on them.
suffix := '_' || replace(from_release, '.', '_');
FOR item IN SELECT * FROM @MEMBERS@ m WHERE replace(m.name, '"', '') = ANY (outdated) LOOP
    EXECUTE format('ALTER %s %s RENAME TO %I', item.kind, item.name, (parse_ident(item.name))[2] || suffix);
    set_aside := set_aside || item.oid;
END LOOP;

@OBJECTS@
EXECUTE coalesce((SELECT 'DROP VIEW ' || string_agg(m.name, ', ') FROM @MEMBERS@ m
                   WHERE m.kind = 'VIEW' AND m.oid = ANY (set_aside)), '');

-- Drop the outdated functions. One that a user's view or function depends on calls its successor from now on, and
-- leaves the extension, so that dumps contain it.
FOR item IN SELECT p.*, p.oid::regprocedure AS signature, left(p.proname, -length(suffix)) AS successor
              FROM pg_proc p WHERE p.oid = ANY (set_aside) AND p.pronamespace = 'queen'::regnamespace LOOP
    BEGIN
        EXECUTE format('DROP ROUTINE %s', item.signature);
    EXCEPTION WHEN dependent_objects_still_exist THEN
        GET STACKED DIAGNOSTICS dependents = PG_EXCEPTION_DETAIL;
        IF to_regproc('queen.' || quote_ident(item.successor)) IS NULL THEN
            RAISE EXCEPTION 'queen cannot be updated, because queen.% is removed, and other objects depend on it', item.successor
                  USING ERRCODE = 'dependent_objects_still_exist', DETAIL = replace(dependents, item.proname, item.successor),
                        HINT = 'Let them call the successor that the changelog names, or drop them. Then repeat the command.';
        END IF;
        BEGIN
            -- An extension's script runs without this check, which finds each column and argument that the successor lacks.
            SET LOCAL check_function_bodies = on;
            EXECUTE format('CREATE OR REPLACE FUNCTION queen.%I(%s) RETURNS %s LANGUAGE sql %s AS %L', item.proname,
                           pg_get_function_arguments(item.oid), pg_get_function_result(item.oid),
                           CASE item.provolatile WHEN 'v' THEN 'VOLATILE' ELSE 'STABLE' END,
                           format('SELECT %s FROM queen.%I(%s)',
                                  coalesce((SELECT string_agg(quote_ident(a.name), ', ' ORDER BY a.n)
                                              FROM unnest(item.proargnames, item.proargmodes) WITH ORDINALITY a(name, mode, n)
                                             WHERE a.mode IN ('o', 'b', 't')), '*'),
                                  item.successor, (SELECT string_agg('$' || n, ', ') FROM generate_series(1, item.pronargs) n)));
        EXCEPTION WHEN syntax_error_or_access_rule_violation THEN
            RAISE EXCEPTION 'queen cannot be updated, because queen.% has changed (%), and other objects depend on it', item.successor, SQLERRM
                  USING ERRCODE = 'dependent_objects_still_exist', DETAIL = replace(dependents, item.proname, item.successor),
                        HINT = 'Drop them, repeat the command, and create them again.';
        END;
        EXECUTE format('ALTER EXTENSION queen DROP FUNCTION %s', item.signature);
        RAISE WARNING 'function % stays, because objects of yours depend on it', item.signature
              USING HINT = format('It calls queen.%s. Drop it when nothing uses it any more.', item.successor);
    END;
END LOOP;

-- Give all objects the rights of a new installation.
@RIGHTS@
-- Repeat the administrators' changes. PostgreSQL records each GRANT of an extension's script as an initial right,
-- which pg_dump leaves out. So put the initial rights back afterwards, and their entries in pg_shdepend (since 17).
initial_rights := ARRAY(SELECT i FROM pg_init_privs i JOIN @MEMBERS@ m ON (i.classoid, i.objoid, i.objsubid) = (m.class, m.oid, 0));
initial_holders := ARRAY(SELECT s FROM pg_shdepend s JOIN @MEMBERS@ m ON (s.classid, s.objid, s.objsubid) = (m.class, m.oid, 0)
                          WHERE s.deptype = 'i' AND s.dbid = (SELECT oid FROM pg_database WHERE datname = current_database()));
-- Revocations come last, so that an inherited grant undoes none.
FOR item IN SELECT c.*, replace(m.kind, 'VIEW', 'TABLE') AS kind
              FROM jsonb_to_recordset(changed_rights)
                   c(class oid, name text, granted boolean, grantee oid, privilege_type text, is_grantable boolean)
              JOIN @MEMBERS@ m USING (class, name) ORDER BY c.granted DESC LOOP
    EXECUTE format(CASE WHEN item.granted THEN 'GRANT %s ON %s %s TO %s %s' ELSE 'REVOKE %s ON %s %s FROM %s' END,
                   item.privilege_type, item.kind, item.name,
                   CASE item.grantee WHEN 0 THEN 'PUBLIC' ELSE item.grantee::regrole::text END,
                   CASE WHEN item.is_grantable THEN 'WITH GRANT OPTION' END);
END LOOP;
INSERT INTO queen.version_history (version, updated_from) VALUES ('@VERSION@', from_release);
-- pg_dump stops at the first table that it cannot read, so a new table would cost the whole database its backup.
FOR item IN SELECT * FROM queen.missing_backup_rights() LOOP
    EXECUTE item.statement;
    RAISE WARNING 'role "%" can read the older tables of queen, and now also the newer ones, which pg_dump needs', item.reader
          USING DETAIL = item.statement;
END LOOP;
DELETE FROM pg_init_privs i USING @MEMBERS@ m WHERE (i.classoid, i.objoid) = (m.class, m.oid);
INSERT INTO pg_init_privs SELECT * FROM unnest(initial_rights);
DELETE FROM pg_shdepend s USING @MEMBERS@ m
 WHERE (s.classid, s.objid, s.deptype) = (m.class, m.oid, 'i')
   AND s.dbid = (SELECT oid FROM pg_database WHERE datname = current_database());
INSERT INTO pg_shdepend SELECT * FROM unnest(initial_holders);

PERFORM set_config('role', caller, true);
END
$update$;
