-- Lists what is missing for production, each finding with its harm and the statement that mends it. Changes nothing.
--
-- Read the harm, and paste the statement into psql, in the same database and tenant. Those that call a function of queen need
-- queen_admin, and the others a superuser. docs/guides/production.md has what needs a person.
--
-- Kinds for the server and the database, which only the default tenant gets:
--
-- - queen_mq_defaults: queues were created with the defaults of Queen MQ, and nobody has called use_defaults. harm names the first ten.
-- - not_preloaded: shared_preload_libraries does not begin with queen. Only citus may come before it.
-- - no_worker_slot: max_worker_processes has no room for a background worker.
-- - few_connections: over 80 % of the connections for ordinary logins are in use.
-- - no_autovacuum: autovacuum or track_counts is off.
-- - citus_not_atomic: this is a Citus coordinator without the table queen_citus.two_phase of docs/guides/citus.md, so queen refuses
--   to commit together with another node.
-- - trigger_tenant: a trigger pushes to a queue that one tenant reads, and that also exists in others. Only superusers get this row,
--   and only if the function or the trigger's arguments name the queue.
-- - backup_fails: a role can read the tables of an earlier release, but not the newer ones, as after the restore of an older dump.
-- - no_login: only superusers can push and pop.
-- - no_lock_timeout: a login that may push has no lock_timeout.
-- - no_keepalives: the database has no tcp_keepalives_idle.
-- - no_send_timeout: a login that may push or pop, and that cannot dump queen's tables, has no tcp_user_timeout.
-- - no_idle_timeout: the database has no idle_in_transaction_session_timeout.
-- - kept_for_ever: it has no queen.trace_days or queen.audit_log_days. For the last five kinds, an explicit 0 counts as a decision.
--
-- Kinds for the services and the queues of the current tenant:
--
-- - missing_role: a restore has left out permissions for the queue, because their roles did not exist.
-- - wide_service: a member of queen_service has a grant, but also a role or a function that reaches all queues. The subject
--   PUBLIC means that every role may execute such a function.
-- - no_retention: nothing deletes its messages, and nobody has decided that. A decision is an explicit completedRetentionSeconds 0,
--   also from a worker, or retentionEnabled false without an explicit period. A call of configure that also has delayedProcessing,
--   maxSize and windowBuffer decides nothing, because some clients send all options with their defaults.
-- - copies_kept: nothing deletes the copies in a queue that deadLetterTo names, and that no group reads. The same decisions
--   count, and so does retentionSeconds 0.
-- - copies_in_namespace: it gets the copies of a queue in the same namespace or task.
-- - no_max_deliveries: a group has no limit of deliveries, in a queue with dead letters.
-- - short_retries: the retries are over within five minutes. Those of a library are not checked.
-- - shared_replays: it has several groups and the defaults of Queen MQ, so a replay for one group reaches all.
-- - ineffective_max_size: maxSize is set.
-- - ineffective_rules: it has deadLetterRules, but only workers and subscribers of queen's libraries read it, to which they do not
--   apply. A group of workers counts if one of them has run within the last hour.
-- - no_owner: owner is not set.
-- - once_forgets: a group has lately used once or process_once, and its queue keeps messages for longer than those remember them.
--
-- Result: One row for each finding, in this order. subject is a setting, database, function, login or queue. With needs_restart,
--         the row stays until PostgreSQL has restarted.
-- Errors: None.
-- Example: SELECT kind, subject, statement FROM queen.checkup();
-- Tables: queen.queue, queen.subscription, queen.worker_report, queen.compatible_release (read); PostgreSQL's catalog and configuration files.
-- Locks: None.
-- Read-only: yes
-- Inherits: configure_json since 0.4.0
CREATE FUNCTION queen.checkup()
    RETURNS TABLE (kind text, subject text, harm text, statement text, needs_restart boolean)
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER PARALLEL UNSAFE COST 100000 ROWS 10
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
#variable_conflict use_column
DECLARE
    me constant uuid := queen.current_tenant();
    is_default_tenant constant boolean := me = '00000000-0000-0000-0000-000000000001';
    db constant text := current_database();
    connections constant int := current_setting('max_connections');
    processes constant int := current_setting('max_worker_processes');
BEGIN
    IF is_default_tenant THEN
        RETURN QUERY
        SELECT 'queen_mq_defaults', db,
               format('These queues were created with the defaults of Queen MQ, like each one that HTTP creates: %s. Unless you change '
                      'their options, they keep every message, and give up on a failing one within seconds. A new group over HTTP '
                      'skips what is stored. After the statement, new queues DELETE settled messages after 7 days, and copies of dead '
                      'letters after 30. Existing queues keep their options, and have their own findings.',
                      string_agg(quote_literal(q.name), ', ' ORDER BY q.name)),
               'SELECT queen.use_defaults();', false
          FROM (SELECT q.name FROM queen.queue q WHERE q.tenant = me AND queen.defaults(q.name) IS NULL ORDER BY q.name LIMIT 10) q
        HAVING count(*) > 0 AND NOT EXISTS (SELECT FROM queen.compatible_release WHERE release LIKE 'defaults %');

        -- The configuration of the server.
        RETURN QUERY
        WITH list(is_loaded, names) AS (
            SELECT true, current_setting('shared_preload_libraries')
            UNION ALL
            -- The statement must keep a change that waits for the next restart.
            SELECT false, coalesce((SELECT f.setting FROM pg_file_settings f, pg_settings s
                                     WHERE s.name = 'shared_preload_libraries' AND lower(f.name) = s.name AND s.source <> 'command line'
                                     ORDER BY f.seqno DESC LIMIT 1), current_setting('shared_preload_libraries'))),
        library AS (
            -- citus refuses to start unless it is the first.
            SELECT l.is_loaded, p.path, CASE WHEN p.path ~ '(^|/)citus([.]so)?$' THEN -1 ELSE m.n END AS place,
                   p.path ~ '(^|/)queen([.]so)?$' AS is_queen
              FROM list l, regexp_matches(l.names, '"((?:[^"]|"")*)"|([^",[:space:]][^,]*)', 'g') WITH ORDINALITY m(part, n),
                   coalesce(replace(m.part[1], '""', '"'), btrim(m.part[2])) p(path)
             WHERE p.path <> ''),
        finding(place, kind, name, value, harm) AS (
            SELECT 1, 'not_preloaded', 'shared_preload_libraries',
                   (SELECT string_agg(quote_literal(w.path), ', ' ORDER BY w.place)
                      FROM (SELECT l.path, l.place FROM library l WHERE NOT l.is_loaded AND NOT l.is_queen UNION ALL SELECT 'queen', 0) w),
                   CASE WHEN EXISTS (SELECT FROM library l WHERE l.is_loaded AND l.is_queen)
                        THEN 'Pushes can share commits safely only if queen is the first library.'
                        ELSE 'Waiting consumers must poll, and housekeeping needs the sidecar or a scheduler.' END
             WHERE (SELECT l.is_queen FROM library l WHERE l.is_loaded AND l.place > 0 ORDER BY l.place LIMIT 1) IS NOT TRUE
            UNION ALL
            SELECT 2, 'no_worker_slot', 'max_worker_processes', (processes + 8)::text,
                   'No background worker can start, so housekeeping needs the sidecar or a scheduler. Change standbys first.'
                   -- The launchers of queen and of logical replication take one process each.
             WHERE current_setting('queen.background_worker')::boolean
               AND (processes < 2 + least(current_setting('max_logical_replication_workers')::int, 1)
                    OR EXISTS (SELECT FROM queen.background_problems() b WHERE b.problem ~ 'max_worker_processes'))
            UNION ALL
            SELECT 3, 'few_connections', 'max_connections', (connections + greatest(connections / 2, 20))::text,
                   format('%s of %s connections are in use, so the new workers of a deployment may find none. Change standbys first.',
                          count(*), connections)
              FROM pg_stat_activity a WHERE a.backend_type = 'client backend'
            HAVING count(*) > 0.8 * (connections - current_setting('superuser_reserved_connections')::int
                                                 - coalesce(current_setting('reserved_connections', true)::int, 0))
            UNION ALL
            SELECT 4, 'no_autovacuum', s.name, 'on', 'Autovacuum does not run, so queen''s tables grow with every pop and ack.'
              FROM pg_settings s
             WHERE s.name IN ('autovacuum', 'track_counts') AND s.setting = 'off' AND s.source IN ('configuration file', 'command line'))
        SELECT f.kind, f.name,
               concat_ws(' ', f.harm, CASE s.source WHEN 'command line' THEN 'Also remove the setting from the server''s command line.' END,
                         CASE WHEN r.is_needed THEN 'Restart PostgreSQL after the statement.' END),
               concat(format('ALTER SYSTEM SET %s = %s;', f.name, f.value), CASE WHEN NOT r.is_needed THEN ' SELECT pg_reload_conf();' END),
               r.is_needed
          FROM finding f JOIN pg_settings s ON s.name = f.name
         CROSS JOIN LATERAL (SELECT s.context = 'postmaster' OR s.source = 'command line') r(is_needed)
         ORDER BY f.place, f.name;

        -- src/pg/calls/citus.rs has the same condition for the table, and the same statement.
        IF to_regclass('pg_catalog.pg_dist_placement') IS NOT NULL THEN
            RETURN QUERY
            SELECT 'citus_not_atomic', db,
                   'queen refuses to commit a push, an acknowledgment or once together with a write to another node of Citus. '
                   'For that, it needs an empty table that belongs to a superuser.',
                   'DROP SCHEMA IF EXISTS queen_citus CASCADE; CREATE SCHEMA queen_citus; CREATE TABLE queen_citus.two_phase (); '
                   'SELECT citus_add_local_table_to_metadata(''queen_citus.two_phase'');', false
             WHERE (SELECT l.groupid = 0 FROM pg_catalog.pg_dist_local_group l)
               AND EXISTS (SELECT FROM pg_catalog.pg_dist_placement p WHERE p.groupid <> 0)
               AND NOT EXISTS (SELECT FROM pg_catalog.pg_dist_partition d JOIN pg_class c ON c.oid = d.logicalrelid
                                 JOIN pg_namespace n ON n.oid = c.relnamespace
                                WHERE n.nspname = 'queen_citus' AND c.relname = 'two_phase'
                                  AND (SELECT bool_and(r.rolsuper) FROM pg_roles r WHERE r.oid IN (n.nspowner, c.relowner)));
        END IF;

        -- This row tells of other tenants. A function can set the tenant only with the rights of an owner who may.
        RETURN QUERY
        WITH publisher AS MATERIALIZED (
            SELECT p.oid::regprocedure AS name, p.prosrc, p.prosecdef, p.proconfig, p.proowner::regrole AS owner,
                   has_parameter_privilege(p.proowner, 'queen.tenant', 'SET') AS may_set, array_agg(t.tgargs) AS arguments,
                   array_agg(c.relnamespace) || p.pronamespace AS schemas, string_agg(DISTINCT c.relowner::regrole::text, ', ') AS table_owners
              FROM pg_proc p JOIN pg_trigger t ON t.tgfoid = p.oid JOIN pg_class c ON c.oid = t.tgrelid
             WHERE current_setting('is_superuser')::boolean
               AND p.prosrc ~* 'queen"?[.]"?push' AND concat(p.proconfig, p.prosrc) !~* 'queen[.]tenant'
             GROUP BY p.oid),
        -- The search path of new sessions in this database.
        searched AS (
            SELECT coalesce(replace(m.part[1], '""', '"'), lower(m.part[2])) AS name, m.n
              FROM regexp_matches(coalesce((SELECT substr(c, 13) FROM pg_db_role_setting s JOIN pg_database d ON d.oid = s.setdatabase, unnest(s.setconfig) c
                                             WHERE d.datname = db AND s.setrole = 0 AND c LIKE 'search_path=%'),
                                           (SELECT s.reset_val FROM pg_settings s WHERE s.name = 'search_path')),
                                  '"((?:[^"]|"")*)"|([^",[:space:]]+)', 'g') WITH ORDINALITY m(part, n))
        SELECT 'trigger_tenant', p.name::text,
               concat_ws(' ',
                   format('The trigger pushes to the tenant of whoever changes a row, but only the tenant %s reads its queues, and '
                          'misses the other events. After the statement, ALL pushes of the function go to that tenant, whoever '
                          'has got them so far.', u.readers[1]),
                   CASE WHEN NOT p.prosecdef THEN
                       format('It then runs with the rights of its owner %s and a fixed search_path, and changes of the table FAIL '
                              'if it needs more. So read it, and try a change.', p.owner) END,
                   CASE WHEN NOT p.may_set THEN format('%s can then reach EVERY tenant. If it must not, first give the function another owner.', p.owner) END),
               concat_ws(' ', 'BEGIN;',
                   CASE WHEN NOT p.may_set THEN format('GRANT SET ON PARAMETER queen.tenant TO %s;', p.owner) END,
                   (SELECT format('GRANT USAGE ON SCHEMA queen TO %1$s; GRANT EXECUTE ON FUNCTION %2$s TO %1$s;', p.owner,
                                  string_agg('queen.' || f.proname, ', ' ORDER BY f.proname))
                      FROM pg_proc f
                     WHERE NOT p.prosecdef AND f.pronamespace = 'queen'::regnamespace AND p.prosrc ~* ('queen"?[.]"?' || f.proname || '"?[[:space:]]*[(]')
                       AND has_function_privilege('queen_producer', f.oid, 'EXECUTE') AND NOT has_function_privilege(p.owner, f.oid, 'EXECUTE')
                    HAVING count(*) > 0),
                   -- Others must not attach the function to their tables. A new partition needs the right, too.
                   CASE WHEN NOT p.prosecdef THEN
                       format('REVOKE ALL ON FUNCTION %1$s FROM PUBLIC; GRANT EXECUTE ON FUNCTION %1$s TO %2$s;', p.name, p.table_owners) END,
                   'ALTER FUNCTION', p.name, CASE WHEN NOT p.prosecdef THEN 'SECURITY DEFINER' END,
                   CASE WHEN NOT p.prosecdef AND concat(p.proconfig) !~ 'search_path=' THEN
                       (SELECT format('SET search_path = %s, pg_temp', string_agg(quote_ident(n.nspname), ', ' ORDER BY s.n, n.nspname))
                          FROM pg_namespace n LEFT JOIN searched s ON s.name = n.nspname WHERE n.oid = ANY (p.schemas) OR s.n > 0) END,
                   format('SET queen.tenant = %L; COMMIT;', u.readers[1])) COLLATE "default", false
          FROM publisher p
         CROSS JOIN LATERAL (
               SELECT array_agg(DISTINCT q.tenant) FILTER (WHERE s.gid IS NOT NULL) AS readers,
                      count(DISTINCT q.qid) > count(DISTINCT q.name) AS has_namesakes
                 FROM queen.queue q LEFT JOIN queen.subscription s ON s.qid = q.qid
                WHERE strpos(p.prosrc, '''' || replace(q.name, '''', '''''') || '''') > 0 OR strpos(p.prosrc, quote_literal(q.name)) > 0
                   -- A zero byte ends each argument.
                   OR EXISTS (SELECT FROM unnest(p.arguments) a(bytes), decode('00', 'hex') z(zero)
                               WHERE position(z.zero || convert_to(q.name, getdatabaseencoding()) || z.zero IN z.zero || a.bytes) > 0)) u
         WHERE cardinality(u.readers) = 1 AND u.has_namesakes
         ORDER BY 2;

        RETURN QUERY
        SELECT 'backup_fails', b.reader,
               'This role can read only the tables of an earlier release of queen, so its pg_dump of this database fails.', b.statement, false
          FROM queen.missing_backup_rights() b;

        -- Logins, and what their next sessions get. The values of this session say nothing about that.
        RETURN QUERY
        WITH login AS (
            SELECT r.oid, r.rolname::text COLLATE "default" AS name, bool_or(p.proname ~ '^push') AS may_push
              FROM pg_roles r, pg_proc p
             WHERE r.rolcanlogin AND NOT r.rolsuper AND has_database_privilege(r.oid, db, 'CONNECT')
               AND p.pronamespace = 'queen'::regnamespace AND p.proname ~ '^(push|pop)' AND has_function_privilege(r.oid, p.oid, 'EXECUTE')
             GROUP BY r.oid, r.rolname),
        chosen(login, name) AS (
            SELECT s.setrole, lower(split_part(c, '=', 1)) FROM pg_db_role_setting s, unnest(s.setconfig) c
             WHERE s.setdatabase IN (0, (SELECT d.oid FROM pg_database d WHERE d.datname = db))
            UNION ALL
            SELECT 0, lower(f.name) FROM pg_file_settings f WHERE f.applied
            UNION ALL
            SELECT 0, s.name FROM pg_settings s WHERE s.source IN ('configuration file', 'command line')),
        finding(place, kind, subject, harm, statement) AS (
           (SELECT 1, 'no_login', db,
                   'Only superusers can push and pop, so a flaw in an application exposes the whole server. Give each service a login '
                   'in the role queen_service, and its own queues with queen.grant. For a single application, the statement creates a '
                   'login that can use all queues. Give it a password, and let the application use it.',
                   format('CREATE ROLE %1$I LOGIN IN ROLE queen_producer, queen_consumer; GRANT CONNECT ON DATABASE %2$I TO %1$I; '
                          'ALTER ROLE %1$I SET lock_timeout = ''5s''; ALTER ROLE %1$I SET tcp_user_timeout = ''60s'';', free.name, db)
              FROM generate_series(1, (SELECT count(*) FROM pg_roles)) n, concat('app', nullif(n, 1)) free(name)
             WHERE NOT EXISTS (SELECT FROM login) AND to_regrole(free.name) IS NULL
             ORDER BY n LIMIT 1)
            UNION ALL
            SELECT 2, 'no_lock_timeout', l.name,
                   'A push of this login can wait for ever in its commit, which statement_timeout does not end. The limit '
                   'applies to all statements of its new sessions.',
                   format('ALTER ROLE %I IN DATABASE %I SET lock_timeout = ''5s'';', l.name, db)
              FROM login l WHERE l.may_push AND NOT EXISTS (SELECT FROM chosen c WHERE c.name = 'lock_timeout' AND c.login IN (0, l.oid))
            UNION ALL
            SELECT 3, 'no_keepalives', 'tcp_keepalives_idle',
                   'If a client''s machine vanishes, its transactions hold their messages and keys for two hours. After the '
                   'statement, new sessions end a minute after that. PgBouncer needs keepalives of its own.',
                   string_agg(format('ALTER DATABASE %I SET %s = %s;', db, w.name, w.value), ' ')
              FROM (VALUES ('tcp_keepalives_idle', 30), ('tcp_keepalives_interval', 10), ('tcp_keepalives_count', 3)) w(name, value)
             WHERE NOT EXISTS (SELECT FROM chosen c WHERE c.name IN (w.name, 'tcp_keepalives_idle') AND c.login = 0)
            HAVING count(*) > 0
            UNION ALL
            SELECT 4, 'no_send_timeout', l.name,
                   'If the machine of this login vanishes during a statement, keepalives do not help, and its transaction stays for '
                   '15 minutes. The limit also ENDS a new session that stops reading a large result for a minute, so use another '
                   'login for pg_dump and COPY.',
                   format('ALTER ROLE %I IN DATABASE %I SET tcp_user_timeout = ''60s'';', l.name, db)
              FROM login l
             WHERE NOT has_table_privilege(l.oid, 'queen.segment', 'SELECT')
               AND NOT EXISTS (SELECT FROM chosen c WHERE c.name = 'tcp_user_timeout' AND c.login IN (0, l.oid))
            UNION ALL
            SELECT w.place, w.kind, w.name, w.harm, format('ALTER DATABASE %I SET %s = %L;', db, w.name, w.value)
              FROM (VALUES
                   (5, 'no_idle_timeout', 'idle_in_transaction_session_timeout', '1h',
                    'A forgotten transaction holds its partitions and keeps vacuum back for ever. The limit applies to new sessions.'),
                   (6, 'kept_for_ever', 'queen.trace_days', '30',
                    'Traces and the notes of jobs pile up. The statement DELETES them after 30 days. Restart the sidecars after it.'),
                   (6, 'kept_for_ever', 'queen.audit_log_days', '365',
                    'Routine entries of the audit log pile up. The statement DELETES them after a year; approvals, replays and '
                    'discards stay. Restart the sidecars after it.')) w(place, kind, name, value, harm)
             WHERE NOT EXISTS (SELECT FROM chosen c WHERE c.name = w.name AND c.login = 0))
        SELECT f.kind, f.subject, f.harm, f.statement, false FROM finding f ORDER BY f.place, f.subject;
    END IF;

    -- The type grantee reads a missing role as the oid 1.
    RETURN QUERY
    SELECT 'missing_role', g.queue COLLATE "default",
           format('A restore has left out permissions for this queue (%s), because their roles did not exist. If you need them, create '
                  'the roles, and call queen.grant as queen.dlq_events(action => ''rights_granted'') shows. The statement only dismisses this row.',
                  string_agg(DISTINCT g.privilege, ', ')) COLLATE "default",
           format('DELETE FROM queen.queue_grant WHERE (tenant, role::oid, queue) = (%L, 1, %L);', me, g.queue) COLLATE "default", false
      FROM queen.queue_grant g WHERE g.tenant = me AND g.role::oid = 1 GROUP BY g.queue ORDER BY g.queue;

    RETURN QUERY
    SELECT 'wide_service', w.service,
           CASE w.service WHEN 'PUBLIC' THEN
           'Every service may execute these functions for all queues, whatever its grants are. After the statement, such calls '
           'FAIL without a grant or one of queen''s roles.' ELSE
           'This service also has rights that reach all queues, and its grants do not limit those. After the statement, its calls '
           'FAIL without a grant, and it loses all that the revoked roles allow, in every database.' END, w.statement, false
      FROM queen.wide_services() w;

    RETURN QUERY
    SELECT f.kind, f.queue, f.harm,
           CASE f.kind WHEN 'once_forgets' THEN format('ALTER DATABASE %1$I SET %2$s = %3$s; SET %2$s = %3$s;', db, f.queue, f.changes) ELSE
           format('SELECT queen.configure(%L, %s)%s;', f.queue,
                  CASE f.kind WHEN 'no_owner' THEN 'jsonb_build_object(''owner'', session_user)' ELSE quote_literal(f.changes) END,
                  -- In another tenant, the call would create or change another queue.
                  CASE WHEN NOT is_default_tenant THEN format(' WHERE queen.current_tenant() = %L', me) END) END,
           false
      FROM queen.queue_findings() f;
END
$$;

REVOKE ALL ON FUNCTION queen.checkup() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.checkup() TO queen_admin, queen_sidecar;
