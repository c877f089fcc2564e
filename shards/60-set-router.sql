-- Creates a PL/Proxy function, whose argument a1 is its shard or an array of shards. `run` has further PL/Proxy statements.
-- `statement` is the SELECT statement for the shards, without the word SELECT.
CREATE FUNCTION queen_shards.make_remote(name text, arguments text, result text, run text, statement text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    EXECUTE format('CREATE OR REPLACE FUNCTION queen_shards.%I(%s) RETURNS SETOF %s LANGUAGE plproxy SET application_name = %L AS %L',
                   name, arguments, result, 'queen_shards calls',
                   format('CLUSTER ''queen''; %s RUN ON queen_shards.enter(a1, %s); SELECT %s;',
                          run, cardinality(queen_shards.all_shards()), statement));
END
$$;

-- Returns the attributes of a function that calls shards. PL/Proxy writes arguments and reads results as text, in these formats.
CREATE FUNCTION queen_shards.attributes() RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT 'LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET DateStyle = ISO SET IntervalStyle = postgres '
           'SET array_nulls = on SET quote_all_identifiers = off'
$$;

-- Creates a function that runs `action`. If this fails because of an outdated placement table or because a shard cannot be
-- reached, runs `retry`.
CREATE FUNCTION queen_shards.make_local(header text, action text, retry text, reads_all boolean) RETURNS void LANGUAGE plpgsql AS $make$
BEGIN
    EXECUTE format('CREATE OR REPLACE %s %s AS %L', header, queen_shards.attributes(), format($$
#variable_conflict use_column
DECLARE
    error_state text;
    error_message text;
    error_hint text;
    shard int;
    owners int[];
    numbers int[];
    answers text[];
BEGIN
    %s
EXCEPTION WHEN OTHERS THEN
    GET STACKED DIAGNOSTICS error_state = RETURNED_SQLSTATE, error_message = MESSAGE_TEXT, error_hint = PG_EXCEPTION_HINT;
    PERFORM queen_shards.handle_error(error_state, error_message, error_hint, %L, owners[1] <> ANY (owners));
    BEGIN
        %s
    EXCEPTION WHEN OTHERS THEN
        GET STACKED DIAGNOSTICS error_state = RETURNED_SQLSTATE, error_message = MESSAGE_TEXT, error_hint = PG_EXCEPTION_HINT;
        PERFORM queen_shards.handle_error(error_state, error_message, error_hint, false, true);
    END;
END$$, action, reads_all, retry));
END
$make$;

-- Refuses pushes and acknowledgments in a transaction that has written to the router's database, because a rollback would
-- undo only one of them.
CREATE FUNCTION queen_shards.refuse_transaction(name text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    RAISE EXCEPTION 'this transaction has already written, and queen.% runs on another server, where ROLLBACK does not undo it', name
          USING ERRCODE = 'feature_not_supported', HINT = 'Commit first. To push in the transaction of your data, connect to the shard that has both.';
END
$$;

CREATE FUNCTION queen_shards.refuse_function(name text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    RAISE EXCEPTION 'queen.% cannot run through a router', name
          USING ERRCODE = 'feature_not_supported', HINT = 'Connect to the shard that has the queue. The view queen.shards lists the shards.';
END
$$;

CREATE AGGREGATE queen_shards.concat(anycompatiblearray) (SFUNC = array_cat, STYPE = anycompatiblearray);

-- Makes this database a router for the shards with these connection strings, in the order of their numbers. The login on the
-- shards must have the role queen_router. Call this again if a shard has another address.
CREATE FUNCTION queen_shards.set_router(connections text[], login text, password text DEFAULT '') RETURNS void LANGUAGE plpgsql
    SET search_path = pg_catalog, pg_temp SET client_min_messages = warning
    -- The definitions of queen's functions are copied and compared as texts.
    SET quote_all_identifiers = off SET DateStyle = ISO SET IntervalStyle = postgres AS $make$
DECLARE
    -- PostgreSQL checks this condition before it calls the function.
    settings constant text := '(SELECT queen_shards.use_settings($2))';
    f record;
BEGIN
    IF EXISTS (SELECT FROM queen.queue) THEN
        RAISE EXCEPTION 'this database has queues, but a router has none' USING ERRCODE = 'object_not_in_prerequisite_state',
              HINT = 'Create another database for the router.';
    END IF;
    CREATE EXTENSION IF NOT EXISTS plproxy;
    CREATE EXTENSION IF NOT EXISTS dblink WITH SCHEMA queen_shards;
    DROP SERVER IF EXISTS queen CASCADE;
    EXECUTE format('CREATE SERVER queen FOREIGN DATA WRAPPER plproxy OPTIONS (%s)',
                   (SELECT string_agg(format('p%s %L', n - 1, c), ', ' ORDER BY n) FROM unnest(connections) WITH ORDINALITY u(c, n)));
    EXECUTE format('CREATE USER MAPPING FOR PUBLIC SERVER queen OPTIONS (user %L, password %L)', login, password);
    DELETE FROM queen_shards.setup;
    INSERT INTO queen_shards.setup VALUES (cardinality(connections), NULL);

    PERFORM queen_shards.make_remote('ping', 'a1 int', 'int', '',
        format('CASE s.shards WHEN %s THEN s.this ELSE -1 END AS r FROM queen_shards.setup s', cardinality(connections)));
    PERFORM queen_shards.make_remote('prepare_logins', 'a1 int[]', 'boolean', '', 'queen_shards.prepare_login() AS r');
    PERFORM queen_shards.make_remote('info', 'a1 int, a2 text[], OUT queues bigint, OUT bytes bigint, OUT standby_lag interval, OUT version text',
        'record', '', $$(SELECT count(*) FROM queen.queues) AS queues, pg_database_size(current_database()) AS bytes,
        (SELECT min(coalesce(r.replay_lag, '0')) FROM pg_stat_replication r) AS standby_lag,
        (SELECT e.extversion FROM pg_extension e WHERE e.extname = 'queen') AS version WHERE $$ || settings);
    PERFORM queen_shards.make_remote('placements', 'a1 int[]', 'queen_shards.placement', '', 'p.* FROM queen_shards.placement p');
    PERFORM queen_shards.make_remote('add_placements', 'a1 int[], a2 uuid[], a3 text[], a4 int[]', 'text', '',
                                     'queen_shards.add_placement($2, $3, $4)::text AS r');
    PERFORM queen_shards.make_remote(o.finder, 'a1 int[], a2 text[], a3 uuid[]', 'int', '',
                format('s.this AS r FROM queen_shards.setup s, unnest($3) i WHERE %s AND %s', settings, o.condition))
       FROM (VALUES ('find_dead_letters', 'queen.dlq_record_json(i) IS NOT NULL'),
                    ('find_events', '(EXISTS (SELECT FROM queen.dlq_events(NULL, i, NULL, 0, 1)) OR queen.dlq_record_json(i) IS NOT NULL '
                                    'OR EXISTS (SELECT FROM queen.dlq_events(NULL, NULL, i, 0, 1)))'),
                    ('find_plans', 'EXISTS (SELECT FROM queen.replay_plans p WHERE p.plan_id = i)'),
                    ('find_requests', 'EXISTS (SELECT FROM queen.discard_requests d WHERE d.request_id = i)'),
                    ('find_flows', 'EXISTS (SELECT FROM queen.flow_state(i))')) o(finder, condition);
    PERFORM queen_shards.make_remote('dead_letter_keys',
        'a1 int[], a2 text[], a3 text, a4 text, a5 text, a6 text, a7 text, a8 text, a9 timestamptz, a10 timestamptz, a11 text, a12 int, '
        'OUT shard int, OUT id uuid, OUT failed_at timestamptz, OUT page_cursor text', 'record', '',
        's.this AS shard, d.id, d.failed_at, d.page_cursor FROM queen_shards.setup s, '
        'queen.dlq_list($3, $4, $5, $6, $7, $8, $9, $10, $11, $12, true) d WHERE ' || settings);
    FOR n IN 0..cardinality(connections) - 1 LOOP
        EXECUTE format('CREATE UNLOGGED SEQUENCE IF NOT EXISTS queen_shards.probe_%s MINVALUE -9223372036854775807', n);
        IF queen_shards.log_in('setup', n) = 'hangs' THEN
            RAISE EXCEPTION 'a shard cannot be reached: shard % does not answer', n USING ERRCODE = '08001';
        END IF;
        -- The last probe may have been of another address.
        PERFORM queen_shards.disconnect('setup'), queen_shards.note_probe(n, false, false, '0');
        IF queen_shards.ping(n) <> n THEN
            RAISE EXCEPTION 'connection % does not lead to shard % of %', n + 1, n, cardinality(connections) USING ERRCODE = '22023',
                  HINT = 'Name all shards in the order of their numbers. queen_shards.set_shard sets the number of a shard.';
        END IF;
    END LOOP;
    PERFORM FROM queen_shards.prepare_logins(queen_shards.all_shards());

    FOR f IN
        SELECT p, p.proname, r.kind, r.shards, r.detail
          FROM pg_proc p LEFT JOIN queen_shards.rule r ON r.name = p.proname
         WHERE p.pronamespace = 'queen'::regnamespace AND EXISTS (SELECT FROM aclexplode(p.proacl) a WHERE a.grantee <> p.proowner)
    LOOP
        IF f.kind IS NULL THEN
            RAISE EXCEPTION 'the view queen_shards.rule has no rule for the function queen.%', f.proname;
        ELSIF (f.p).prokind = 'p' THEN
            PERFORM queen_shards.make_procedure(f.p, f.kind);
        ELSIF f.kind = 'items' THEN
            PERFORM queen_shards.make_list_function(f.p, f.shards, f.detail, settings);
        ELSIF f.kind <> 'local' THEN
            PERFORM queen_shards.make_function(f.p, f.kind, f.shards, f.detail, settings);
        END IF;
        -- The shards see only the router's login, so no grant would limit a service.
        IF f.kind NOT IN ('local', 'refused') THEN
            EXECUTE format('REVOKE ALL ON ROUTINE %s FROM %s', (f.p).oid::regprocedure,
                           (SELECT string_agg(s.role::text, ', ') FROM queen.service_role s));
        END IF;
    END LOOP;
    PERFORM queen_shards.make_view(c.oid, c.relname, settings)
       FROM pg_class c
      WHERE c.relnamespace = 'queen'::regnamespace AND c.relkind = 'v' AND c.relname <> 'shards'
       AND EXISTS (SELECT FROM aclexplode(c.relacl) a WHERE a.grantee <> c.relowner);

    -- Let all shards know the placements of each.
    PERFORM queen_shards.read_placement();
    PERFORM queen_shards.add_placements(queen_shards.all_shards(), array_agg(p.tenant), array_agg(p.queue), array_agg(p.shard))
       FROM queen_shards.placement p;
END
$make$;

-- Replaces a procedure of queen in the router. Unless the router refuses it, its last argument is the result.
CREATE FUNCTION queen_shards.make_procedure(p pg_proc, kind text) RETURNS void LANGUAGE plpgsql AS $make$
DECLARE
    inputs constant int[] := ARRAY(SELECT generate_series(1, p.pronargs - 1));
    action constant text := CASE kind
        WHEN 'refused' THEN format('PERFORM queen_shards.refuse_function(%L)', p.proname)
        WHEN 'own' THEN format('%I := queen_shards.%I($%s)', p.proargnames[p.pronargs], p.proname, array_to_string(inputs, ', $'))
        ELSE format('%I := queen_shards.call_all(%L, $%s::text)', p.proargnames[p.pronargs], p.proname, array_to_string(inputs, '::text, $'))
        END;
BEGIN
    EXECUTE format('CREATE OR REPLACE PROCEDURE queen.%I(%s) %s AS %L',
                   p.proname, pg_get_function_arguments(p.oid), queen_shards.attributes(), format('BEGIN %s; END', action));
END
$make$;

-- Returns the declaration of the router's function, without its body.
CREATE FUNCTION queen_shards.header(p pg_proc) RETURNS text LANGUAGE sql AS $$
    SELECT format('FUNCTION queen.%I(%s) RETURNS %s %s', p.proname, pg_get_function_arguments(p.oid), pg_get_function_result(p.oid),
                  CASE p.provolatile WHEN 'v' THEN 'VOLATILE' ELSE 'STABLE' END)
$$;

-- Returns a statement that refuses pushes and acknowledgments in a transaction that has written to the router's database, because
-- ROLLBACK would undo only one of them. Pops are allowed: their messages are delivered again when the lease has expired.
CREATE FUNCTION queen_shards.check_transaction(p pg_proc) RETURNS text LANGUAGE sql AS $$
    SELECT CASE WHEN p.proname ~ '^(push|ack|nack|transaction|cancel)'
                THEN format('IF pg_current_xact_id_if_assigned() IS NOT NULL THEN PERFORM queen_shards.refuse_transaction(%L); END IF; ', p.proname)
                ELSE '' END
$$;

-- Replaces a function whose first argument is a JSON array. `key` and `statement` are the columns `shards` and `detail` of its rule.
CREATE FUNCTION queen_shards.make_list_function(p pg_proc, key text, statement text, settings text) RETURNS void LANGUAGE plpgsql AS $make$
DECLARE
    result  constant text := format_type(p.prorettype, NULL);
    action  text := format($$owners := queen_shards.of_items($1::text, %L);
    IF owners[1] = ALL (owners) THEN
        answers := ARRAY(SELECT f FROM queen_shards.%I(owners[1], queen_shards.settings(), $1::text%s) f);
    ELSE
        SELECT array_agg(f.shard), array_agg(f.answer) INTO numbers, answers
          FROM queen_shards.split($1::text, owners) s
         CROSS JOIN LATERAL queen_shards.%2$I(s.shards, queen_shards.settings(), s.parts%3$s) f;
    END IF;
    $$, key, p.proname, CASE p.pronargs WHEN 2 THEN ', $2' END);
BEGIN
    PERFORM queen_shards.make_remote(
        p.proname, 'a1 int[], a2 text[], a3 text[]' || CASE p.pronargs WHEN 2 THEN ', a4 text' ELSE '' END || ', OUT shard int, OUT answer text',
        'record', 'SPLIT a1, a3;',
        format('($1)[1] AS shard, %s AS answer WHERE %s', replace(statement, '{part}', '($3)[1]'), settings));
    -- If all items belong to one shard, the list needs no array, which would cost about as much as reading it.
    PERFORM queen_shards.make_remote(p.proname, 'a1 int, a2 text[], a3 text' || CASE p.pronargs WHEN 2 THEN ', a4 text' ELSE '' END,
                                     'text', '', format('%s AS r WHERE %s', replace(statement, '{part}', '$3'), settings));
    IF key = 'acknowledgments' THEN
        action := replace(action, 'IF owners[1]', $$IF owners IS NULL THEN
        RETURN (SELECT '[' || string_agg(queen.ack_batch_json(r ->> 'acknowledgments', r ->> 'consumerGroup'), ',' ORDER BY n) || ']'
                  FROM json_array_elements($1::json) WITH ORDINALITY e(r, n));
    END IF;
    IF owners[1]$$);
    END IF;
    action := action || CASE WHEN p.proretset THEN
        -- The first column of a row is its place in the list.
        (SELECT format('RETURN QUERY SELECT (e.n - 1)::int, %s FROM json_array_elements(queen_shards.join_results(owners, numbers, answers)::json)
                        WITH ORDINALITY e(item, n) CROSS JOIN LATERAL json_populate_record(NULL::%s, e.item) r;',
                       string_agg(format('r.%I', a.attname), ', ' ORDER BY a.attnum), result)
           FROM pg_attribute a WHERE a.attrelid = result::regclass AND a.attnum > 1)
        ELSE 'RETURN queen_shards.join_results(owners, numbers, answers);' END;
    PERFORM queen_shards.make_local(queen_shards.header(p), queen_shards.check_transaction(p) || action, action, false);
END
$make$;

-- Replaces any other function of queen in the router. `kind`, `shards` and `sorting` are the columns of its rule.
CREATE FUNCTION queen_shards.make_function(p pg_proc, kind text, shards text, sorting text, settings text) RETURNS void LANGUAGE plpgsql AS $make$
DECLARE
    result   constant text := format_type(p.prorettype, NULL);
    is_merged constant boolean := kind IN ('all', 'complete', 'repeatable');
    merger   constant text := (SELECT m.body FROM queen_shards.merger m WHERE m.name = p.proname);
    max_rows constant int := array_position(p.proargnames, 'max_rows');
    skip     constant int := array_position(p.proargnames, 'skip');
    -- The arguments of the PL/Proxy function after the shard and the settings: their declarations, and their values.
    types    constant text := (SELECT string_agg(format(', a%s %s', n + 2, format_type(t, NULL)), '' ORDER BY n)
                                 FROM unnest(p.proargtypes) WITH ORDINALITY a(t, n));
    inputs   text[] := ARRAY(SELECT '$' || n FROM generate_series(1, p.pronargs) n);
    -- The OUT arguments: their declarations, their names, and how the rows of several shards become one.
    outputs  text;
    targets  text;
    merged   text;
    source   text;
    action   text;
    retry    text;
BEGIN
    IF kind = 'refused' THEN
        PERFORM queen_shards.make_local(queen_shards.header(p), format('PERFORM queen_shards.refuse_function(%L);', p.proname), '', false);
        RETURN;
    END IF;
    SELECT string_agg(format(', OUT %I %s', a.name, format_type(a.type, NULL)), '' ORDER BY n), string_agg(quote_ident(a.name), ', ' ORDER BY n),
           string_agg(format(CASE format_type(a.type, NULL) WHEN 'boolean' THEN 'bool_and(f.%I)' WHEN 'bigint' THEN 'sum(f.%I)'
                                  WHEN 'text' THEN 'max(f.%I)' WHEN 'timestamp with time zone' THEN 'min(f.%I)'
                                  ELSE 'queen_shards.concat(f.%I)' END, a.name), ', ' ORDER BY n)
      INTO outputs, targets, merged
      FROM unnest(p.proallargtypes, p.proargmodes, p.proargnames) WITH ORDINALITY a(type, mode, name, n)
     WHERE a.mode IN ('o', 't');
    PERFORM queen_shards.make_remote(
        p.proname, concat(CASE WHEN is_merged THEN 'a1 int[]' ELSE 'a1 int' END, ', a2 text[]', types, outputs),
        CASE result WHEN 'void' THEN 'text' ELSE result END, '',
        format('%s FROM queen.%I(%s) f WHERE %s', CASE result WHEN 'void' THEN ''''' AS r' ELSE 'f.*' END, p.proname,
               (SELECT string_agg('$' || n + 2, ', ' ORDER BY n) FROM generate_series(1, p.pronargs) n), settings));

    FOR n IN 1..p.pronargs LOOP
        shards := replace(shards, '{' || p.proargnames[n] || '}', '$' || n);
    END LOOP;
    sorting := ' ORDER BY ' || sorting || ' LIMIT $' || max_rows;
    IF sorting IS NOT NULL AND skip IS NOT NULL THEN
        sorting := sorting || ' OFFSET $' || skip;
        inputs[max_rows] := format('$%s + $%s', max_rows, skip);
        inputs[skip] := '0';
    END IF;
    IF p.proname = 'declare_jobs' THEN
        -- A worker's default must not name a queue on another shard, which the shard would refuse.
        inputs[3] := $$CASE WHEN queen_shards.of_queue($1 || '.dead') = queen_shards.of_queue($1) THEN $3
                            ELSE coalesce($3, '{}') || '{"copies": false}' END$$;
    END IF;
    source := format('queen_shards.%I(%s) f', p.proname, array_to_string('{%s,queen_shards.settings()}' || inputs, ', '));
    action := CASE
        WHEN merger IS NOT NULL THEN replace(merger, '{source}', source)
        WHEN kind = 'any' AND p.proretset THEN
            'FOR shard IN SELECT s FROM unnest(queen_shards.all_shards()) s ORDER BY random() LOOP
        RETURN QUERY SELECT f.* FROM ' || source || ';
        EXIT WHEN FOUND;
    END LOOP;'
        WHEN kind = 'any' THEN
            'FOR shard IN SELECT s FROM unnest(queen_shards.all_shards()) s ORDER BY random() LOOP
        answers[1] := (SELECT f FROM ' || source || ');
        EXIT WHEN split_part(left(answers[1], 100), ''"batches":'', 2) LIKE ''[{%'';
    END LOOP;
    RETURN answers[1];'
        WHEN p.proretset THEN concat('RETURN QUERY SELECT f.* FROM ', source, sorting, ';')
        WHEN targets IS NOT NULL THEN format('SELECT %s INTO %s FROM ', CASE WHEN is_merged THEN merged ELSE 'f.*' END, targets) || source || ';'
        WHEN result = 'void' THEN 'PERFORM FROM ' || source || ';'
        ELSE concat('RETURN (SELECT ', CASE WHEN kind = 'one' THEN 'f' WHEN result = 'bigint' THEN 'sum(f)' WHEN result = 'interval' THEN 'max(f)'
                                            ELSE 'queen_shards.merge_texts(array_agg(f::text))::' || result END, ' FROM ', source, ');') END;
    IF is_merged THEN
        -- `numbers` are the shards that get the call.
        action := replace(action, '%s', 'numbers');
        retry := format('owners := %s; ', shards) || CASE kind
            WHEN 'all' THEN 'numbers := queen_shards.reachable(owners); ' || action
            WHEN 'complete' THEN 'numbers := queen_shards.answering(owners); PERFORM queen_shards.require(owners, numbers); ' || action
            ELSE 'numbers := queen_shards.answering(owners); ' || action || ' PERFORM queen_shards.require(owners, numbers, ''08006'');' END;
        action := CASE kind WHEN 'complete' THEN retry ELSE format('numbers := %s; ', shards) || action END;
    ELSE
        action := replace(action, '%s', shards);
        retry := replace(action, 'queen_shards.all_shards()', 'queen_shards.reachable(queen_shards.all_shards())');
    END IF;
    PERFORM queen_shards.make_local(queen_shards.header(p), queen_shards.check_transaction(p) || action, retry,
                                    kind IN ('all', 'any', 'repeatable'));
END
$make$;

-- Creates a function that returns these columns of a view from all shards. It cannot see the conditions of a query, so the
-- settings queen_shards.queue and queen_shards.timer_key stand in for them.
CREATE FUNCTION queen_shards.make_reader(name text, view regclass, columns name[], settings text) RETURNS void LANGUAGE plpgsql AS $make$
DECLARE
    outputs constant text := (SELECT string_agg(format('OUT %I %s', attname, format_type(atttypid, atttypmod)), ', ' ORDER BY attnum)
                                FROM pg_attribute WHERE attrelid = view AND attname = ANY (columns));
    list    constant text := (SELECT string_agg(format('f.%I', attname), ', ' ORDER BY attnum)
                                FROM pg_attribute WHERE attrelid = view AND attname = ANY (columns));
    queue   constant text := $$nullif(current_setting('queen_shards.queue', true), '')$$;
    timer   constant text := $$nullif(current_setting('queen_shards.timer_key', true), '')$$;
    shards  constant text := format('queen_shards.of_queue_or_all(%s)', queue);
    -- A grant can name a prefix of the queue.
    filter  constant text := concat(CASE WHEN 'queue' = ANY (columns) AND name <> 'grants' THEN ' AND ($3 IS NULL OR f.queue = $3)' END,
                                    CASE WHEN name = 'timers' THEN ' AND ($4 IS NULL OR f.timer_key = $4)' END);
    action  constant text := format('RETURN QUERY SELECT f.* FROM queen_shards.%I(%%s, queen_shards.settings(), %s, %s) f;', name, queue, timer);
BEGIN
    PERFORM queen_shards.make_remote(name, 'a1 int[], a2 text[], a3 text, a4 text, ' || outputs, 'record', '',
                                     format('%s FROM %s f WHERE %s', list, view, settings || filter));
    PERFORM queen_shards.make_local(format('FUNCTION queen_shards.%I(%s) RETURNS SETOF record', name, outputs),
                                    format(action, shards), format(action, 'queen_shards.reachable(' || shards || ')'), true);
END
$make$;

-- Replaces a view of queen in the router by one that reads from all shards.
CREATE FUNCTION queen_shards.make_view(view regclass, name text, settings text) RETURNS void LANGUAGE plpgsql AS $make$
DECLARE
    columns constant name[] := ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = view AND attnum > 0);
    -- The sidecar often reads the options of one queue. The counts of messages take long, so they have a function of their own,
    -- which PostgreSQL calls only if a query needs them.
    options constant name[] := '{queue,namespace,task,options,id,created_at}';
    source  text := format('queen_shards.%I() f', name);
BEGIN
    PERFORM queen_shards.make_reader(name, view, columns, settings);
    IF name = 'queues' THEN
        PERFORM queen_shards.make_reader('queue_options', view, options, settings);
        source := 'queen_shards.queue_options() o LEFT JOIN (SELECT DISTINCT ON (q.queue) q.* FROM queen_shards.queues() q) f ON f.queue = o.queue';
    ELSIF name = 'workers' THEN
        -- A worker reports to each shard that has one of its queues.
        source := '(SELECT DISTINCT ON (w.name, w.consumer_group) * FROM queen_shards.workers() w ORDER BY w.name, w.consumer_group, w.last_seen_at DESC) f';
    ELSIF name = 'maintenance' THEN
        source := '(SELECT min(m.ended_at) AS ended_at, max(m.took) AS took, min(m.next_at) AS next_at, sum(m.lost_hints)::bigint AS lost_hints, '
                  'max(m.behind) AS behind, jsonb_path_query_array(jsonb_agg(m.held), ''$[*][*]'') AS held, '
                  'jsonb_path_query_array(jsonb_agg(m.held_partitions), ''$[*][*]'') AS held_partitions FROM queen_shards.maintenance() m) f';
    END IF;
    EXECUTE (SELECT format('CREATE OR REPLACE VIEW %s AS SELECT %s FROM %s', view, string_agg(
                               format('%s.%I%s AS %2$I', CASE WHEN name = 'queues' AND attname = ANY (options) THEN 'o' ELSE 'f' END, attname,
                                      CASE WHEN attcollation > 100 THEN ' COLLATE ' || attcollation::regcollation ELSE '' END), ', ' ORDER BY attnum), source)
               FROM pg_attribute WHERE attrelid = view AND attnum > 0);
END
$make$;
