\echo Use "CREATE EXTENSION queen_shards" to load this file. \quit

-- Distributes queues over several PostgreSQL servers, see docs/guides/several-servers.md. Each server (a shard) has the extension
-- queen and some of the queues. A router is a database without queues, in which the functions and views of queen call
-- the shards through PL/Proxy. Both have this extension: queen_shards.set_shard makes a database a shard, and
-- queen_shards.set_router makes a database a router.

-- One row, written by set_shard or set_router.
CREATE TABLE queen_shards.setup (
    shards int NOT NULL,    -- Number of shards.
    this   int              -- Number of this shard, from 0. NULL in a router.
);

-- Queues whose shard does not follow from the hash of their name. All shards and routers have the same rows.
CREATE TABLE queen_shards.placement (
    tenant uuid,
    queue  text COLLATE "C",
    shard  int NOT NULL,
    PRIMARY KEY (tenant, queue)
);

SELECT pg_catalog.pg_extension_config_dump('queen_shards.setup', '');
SELECT pg_catalog.pg_extension_config_dump('queen_shards.placement', '');

------------------------------------------------------------------------------------------------------------------------
-- Shard of a queue or an id
------------------------------------------------------------------------------------------------------------------------

-- Returns the shard of a queue, whether it exists or not.
CREATE FUNCTION queen_shards.of_queue(tenant uuid, queue text) RETURNS int LANGUAGE plpgsql STABLE AS $$
BEGIN
    -- The functions of this file that each call needs are PL/pgSQL functions, because PostgreSQL keeps their plans.
    RETURN coalesce((SELECT p.shard FROM queen_shards.placement p WHERE p.tenant = $1 AND p.queue = $2),
                    hashtextextended($2 COLLATE "C", uuid_hash_extended($1, 0)) & ((SELECT s.shards FROM queen_shards.setup s) - 1), 0);
END
$$;

-- Returns the shard of a partition id. The id ends with the number of its shard if its version (digit 13) is 8. All other
-- partitions belong to shard 0. Returns 0 for a text that is no partition id, so that shard 0 reports the error.
CREATE FUNCTION queen_shards.of_partition(id text) RETURNS int LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN id ~* '^[-0-9a-f]{14}8[-0-9a-f]{21}$' THEN ('x' || right(id, 2))::bit(8)::int ELSE 0 END
$$;

-- Returns the shard of a lease id. The last 9 digits of the id are the key of a partition, and a key begins with the
-- number of its shard.
CREATE FUNCTION queen_shards.of_lease(id uuid) RETURNS int LANGUAGE sql IMMUTABLE AS $$
    SELECT coalesce(('x' || substr(id::text, 28, 2))::bit(8)::int, 0)
$$;

------------------------------------------------------------------------------------------------------------------------
-- Shards
------------------------------------------------------------------------------------------------------------------------

-- Returns the queue that gets copies of a queue's dead letters. In the option, a leading dot marks a suffix.
CREATE FUNCTION queen_shards.copies_to(queue text, options text) RETURNS text LANGUAGE sql STABLE AS $$
    SELECT CASE WHEN starts_with(o.name, '.') THEN $1 || o.name ELSE o.name END FROM (SELECT $2::json ->> 'deadLetterTo') o(name)
$$;

-- Refuses queues that belong to another shard, so that a wrong connection or an outdated router cannot create them.
CREATE FUNCTION queen_shards.check_queue() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    this   constant int := (SELECT s.this FROM queen_shards.setup s);
    owner  constant int := queen_shards.of_queue(NEW.tenant, NEW.name);
    target constant text := queen_shards.copies_to(NEW.name, NEW.options::text);
BEGIN
    IF owner <> this THEN
        RAISE EXCEPTION 'queue "%" belongs to shard %, and this is shard %', NEW.name, owner, this
              USING ERRCODE = 'object_not_in_prerequisite_state', HINT = 'Connect to a router, or to the shard of the queue.';
    ELSIF queen_shards.of_queue(NEW.tenant, target) <> this AND target <> '' THEN
        RAISE EXCEPTION 'deadLetterTo: queue "%" is on another shard than queue "%"', target, NEW.name
              USING ERRCODE = 'feature_not_supported', HINT = 'Choose a queue on the same shard, or place it there with queen.place.';
    END IF;
    RETURN NULL;
END
$$;

-- Adds rows to the placement table of a shard. Routers call it.
CREATE FUNCTION queen_shards.add_placement(tenants uuid[], queues text[], numbers int[]) RETURNS void LANGUAGE sql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp AS $$
    INSERT INTO queen_shards.placement SELECT * FROM unnest($1, $2, $3)
        ON CONFLICT (tenant, queue) DO UPDATE SET shard = excluded.shard WHERE placement.shard <> excluded.shard
$$;

-- Takes over the settings of a router's session, as queen_shards.settings returns them. They stay until the next call, because
-- most calls have the same ones.
CREATE FUNCTION queen_shards.use_settings(settings text[]) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    IF settings[:5] <> ARRAY[current_setting('queen.tenant', true), current_setting('queen.actor', true),
                         current_setting('queen.default_parallel', true), current_setting('queen.default_subscription_mode', true),
                         current_setting('TimeZone')] THEN
        PERFORM set_config('queen.tenant', settings[1], false), set_config('queen.actor', settings[2], false),
                set_config('queen.default_parallel', settings[3], false),
                set_config('queen.default_subscription_mode', settings[4], false), set_config('TimeZone', settings[5], false);
    END IF;
    IF settings[6] = 'true' THEN
        PERFORM set_config('transaction_read_only', 'on', true);
    END IF;
    RETURN true;
END
$$;

-- Gives the login of a router the settings that it needs in this database, now and in later sessions. Values travel as
-- text, and a call cannot choose its own isolation level. The connection string is no place for them: PgBouncer refuses options.
CREATE FUNCTION queen_shards.prepare_login() RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    stored constant text[] := (SELECT s.setconfig FROM pg_db_role_setting s JOIN pg_database d ON d.oid = s.setdatabase
                                 JOIN pg_roles r ON r.oid = s.setrole WHERE d.datname = current_database() AND r.rolname = session_user);
    name   text;
    value  text;
BEGIN
    FOR name, value IN VALUES ('default_transaction_isolation', 'read committed'), ('DateStyle', 'ISO'), ('IntervalStyle', 'postgres'),
                              ('extra_float_digits', '1'), ('array_nulls', 'on'), ('standard_conforming_strings', 'on') LOOP
        PERFORM set_config(name, value, false);
        IF (name || '=' || value = ANY (stored)) IS NOT TRUE AND current_setting('transaction_read_only') = 'off' THEN
            EXECUTE format('ALTER ROLE SESSION_USER IN DATABASE %I SET %s = %L', current_database(), name, value);
        END IF;
    END LOOP;
    RETURN true;
END
$$;

-- Makes this database the shard with this number. A database that already has queues can only become shard 0.
CREATE FUNCTION queen_shards.set_shard(number int, shards int) RETURNS void LANGUAGE plpgsql
    SET search_path = pg_catalog, pg_temp SET client_min_messages = warning AS $$
DECLARE
    first_key constant bigint := number::bigint << 28;
BEGIN
    IF number NOT BETWEEN 0 AND shards - 1 OR shards > 256 OR shards & (shards - 1) <> 0 THEN
        RAISE EXCEPTION 'the number of shards must be a power of two up to 256, and this shard''s number between 0 and % - 1', shards
              USING ERRCODE = '22023';
    ELSIF EXISTS (SELECT FROM queen.partition WHERE pid NOT BETWEEN first_key AND first_key + (1 << 28) - 1) THEN
        RAISE EXCEPTION 'this database already has partitions with ids of another shard' USING ERRCODE = 'object_not_in_prerequisite_state',
              HINT = 'A database with queues can only become shard 0. Shards keep their number.';
    END IF;
    DELETE FROM queen_shards.setup;
    INSERT INTO queen_shards.setup VALUES (shards, number);
    -- Existing queues stay here, and so do the queues that get copies of their dead letters.
    INSERT INTO queen_shards.placement SELECT DISTINCT q.tenant, n.name, number
      FROM queen.queue q CROSS JOIN LATERAL (VALUES (q.name), (queen_shards.copies_to(q.name, q.options::text))) n(name)
     WHERE n.name <> '' AND queen_shards.of_queue(q.tenant, n.name) <> number;
    -- The ids of queues, partitions and leases contain these keys, and so the number of the shard.
    EXECUTE format('ALTER SEQUENCE queen.partition_pid_seq MAXVALUE %s', first_key + (1 << 28) - 1);
    IF nextval('queen.partition_pid_seq') < first_key THEN
        PERFORM setval('queen.partition_pid_seq', first_key), setval('queen.queue_qid_seq', first_key);
    END IF;
    CREATE OR REPLACE TRIGGER check_queue AFTER INSERT OR UPDATE ON queen.queue
        FOR EACH ROW EXECUTE FUNCTION queen_shards.check_queue();

    -- The role with which routers log in. The router has checked the rights of its caller.
    IF to_regrole('queen_router') IS NULL THEN
        CREATE ROLE queen_router;
    END IF;
    GRANT queen_admin, queen_sidecar TO queen_router;
    GRANT SET ON PARAMETER queen.tenant, queen.actor TO queen_router;
    GRANT USAGE ON SCHEMA queen_shards TO queen_router;
    GRANT SELECT ON queen_shards.setup, queen_shards.placement TO queen_router;
    GRANT EXECUTE ON FUNCTION queen_shards.add_placement(uuid[], text[], int[]) TO queen_router;
    -- Compiling a statement takes longer than running it once.
    ALTER ROLE queen_router SET jit = off;
END
$$;

------------------------------------------------------------------------------------------------------------------------
-- Routers: helpers of the functions that set_router writes
------------------------------------------------------------------------------------------------------------------------

CREATE FUNCTION queen_shards.all_shards() RETURNS int[] LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(SELECT generate_series(0, s.shards - 1) FROM queen_shards.setup s);
END
$$;

CREATE FUNCTION queen_shards.of_queue(queue text) RETURNS int LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN queen_shards.of_queue(queen.current_tenant(), $1);
END
$$;

-- Returns all shards if the caller names no queue.
CREATE FUNCTION queen_shards.of_queue_or_all(queue text) RETURNS int[] LANGUAGE sql STABLE AS $$
    SELECT CASE WHEN $1 IS NULL THEN queen_shards.all_shards() ELSE ARRAY[queen_shards.of_queue($1)] END
$$;

-- Returns the shard that has these dead letters.
CREATE FUNCTION queen_shards.of_dead_letters(ids uuid[]) RETURNS int LANGUAGE plpgsql AS $$
DECLARE
    shards constant int[] := ARRAY(
        SELECT s FROM queen_shards.find_dead_letters(queen_shards.reachable(queen_shards.all_shards()), queen_shards.settings(), ids) s);
BEGIN
    IF cardinality(shards) > 1 THEN
        RAISE EXCEPTION 'these dead letters are on the shards %', array_to_string(shards, ', ')
              USING ERRCODE = 'feature_not_supported', HINT = 'Make a separate call for the dead letters of each queue.';
    END IF;
    RETURN coalesce(shards[1], 0);
END
$$;

-- Returns the shard of the dead letters with these ids, or that match this filter, which must name a queue.
CREATE FUNCTION queen_shards.of_selection(ids uuid[], filter jsonb) RETURNS int LANGUAGE plpgsql AS $$
BEGIN
    IF ids IS NOT NULL OR filter IS NULL THEN
        RETURN queen_shards.of_dead_letters(ids);
    ELSIF filter ->> 'queue' IS NULL THEN
        RAISE EXCEPTION 'the filter must name a queue, because queues are on several shards' USING ERRCODE = 'feature_not_supported';
    END IF;
    RETURN queen_shards.of_queue(filter ->> 'queue');
END
$$;

-- Returns the shard of a replay plan.
CREATE FUNCTION queen_shards.of_plan(id uuid) RETURNS int LANGUAGE plpgsql AS $$
BEGIN
    RETURN (SELECT coalesce(min(s), 0)
              FROM queen_shards.find_plan(queen_shards.reachable(queen_shards.all_shards()), queen_shards.settings(), id) s);
END
$$;

-- Returns the shard of all queues and partitions in the operations of queen.transaction or queen.timers_json.
CREATE FUNCTION queen_shards.of_operations(request text) RETURNS int LANGUAGE plpgsql AS $$
DECLARE
    shards int[];
BEGIN
    BEGIN
        WITH operation AS MATERIALIZED (
            SELECT o FROM (SELECT queen_shards.remove_invalid_escapes(request)::json AS r OFFSET 0) q
             CROSS JOIN LATERAL (SELECT CASE json_typeof(r) WHEN 'array' THEN r ELSE r -> 'operations' END
                                  UNION ALL SELECT r -> 'timers' WHERE json_typeof(r) = 'object') l(list)
             CROSS JOIN LATERAL json_array_elements(l.list) o),
        item AS (SELECT o FROM operation UNION ALL SELECT i FROM operation CROSS JOIN LATERAL json_array_elements(o -> 'items') i)
        SELECT array_agg(DISTINCT CASE WHEN o ->> 'queue' IS NOT NULL THEN queen_shards.of_queue(o ->> 'queue')
                                       ELSE queen_shards.of_partition(o ->> 'partitionId') END)
          INTO shards FROM item WHERE coalesce(o ->> 'queue', o ->> 'partitionId') IS NOT NULL;
    EXCEPTION WHEN data_exception THEN
        NULL;   -- Shard 0 reports the error.
    END;
    IF cardinality(shards) > 1 THEN
        RAISE EXCEPTION 'the operations concern the shards %, but one call can only change one shard', array_to_string(shards, ', ')
              USING ERRCODE = 'feature_not_supported', HINT = 'Place the queues on the same shard with queen.place.';
    END IF;
    RETURN coalesce(shards[1], 0);
END
$$;

-- Returns the settings of this session that shards need for a call. The built-in value of queen.default_parallel is sent as an
-- empty text, so that the compatibility of the shard decides. A router on a standby does not count as read-only.
CREATE FUNCTION queen_shards.settings() RETURNS text[] LANGUAGE sql STABLE AS $$
    SELECT ARRAY[queen.current_tenant()::text, queen.actor(), coalesce(nullif(current_setting('queen.default_parallel'), 'default'), ''),
                 current_setting('queen.default_subscription_mode'), current_setting('TimeZone'),
                 (current_setting('transaction_read_only')::boolean AND NOT pg_is_in_recovery())::text]
$$;

-- Removes from a JSON text the escapes \u0000 and halves of surrogate pairs. Payloads may contain them, but PostgreSQL's
-- functions for JSON fail if such a text is anywhere in the value.
CREATE FUNCTION queen_shards.remove_invalid_escapes("json" text) RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT regexp_replace($1, E'(\\\\\\\\|\\\\ud[89ab]..\\\\ud[c-f]..)|\\\\u(?:0000|d[89a-f]..)', E'\\1', 'gi')
$$;

-- Returns the shard of each item of a JSON array. `key` is the key of the items that contains the queue or the partition id.
-- Returns {0} if the text is no such array, so that shard 0 reports the error. Returns NULL if acknowledgments of one
-- request belong to several shards.
CREATE FUNCTION queen_shards.of_items(items text, key text) RETURNS int[] LANGUAGE plpgsql STABLE AS $$
DECLARE
    names text[];
    found int[];
    valid text;
BEGIN
    CASE key
        WHEN 'queue' THEN
            names := ARRAY(SELECT coalesce(i ->> 'queue', i ->> 0) FROM json_array_elements(items::json) i);
            found := CASE WHEN names[1] = ALL (names) THEN ARRAY[queen_shards.of_queue(names[1])]
                          ELSE ARRAY(SELECT queen_shards.of_queue(n) FROM unnest(names) n) END;
        WHEN 'partitionId' THEN
            found := ARRAY(SELECT queen_shards.of_partition(i ->> 'partitionId') FROM json_array_elements(items::json) i);
        WHEN 'acknowledgments' THEN
            found := ARRAY(SELECT CASE WHEN min(s) IS NOT DISTINCT FROM max(s) THEN coalesce(min(s), 0) ELSE -1 END
                             FROM json_array_elements(items::json) WITH ORDINALITY r(request, n)
                             LEFT JOIN LATERAL (SELECT queen_shards.of_partition(a ->> 'partitionId') AS s
                                                  FROM json_array_elements(request -> 'acknowledgments') a) s ON true
                            GROUP BY n ORDER BY n);
    END CASE;
    RETURN CASE WHEN found = '{}' THEN '{0}' WHEN -1 <> ALL (found) THEN found END;
EXCEPTION WHEN data_exception THEN
    valid := queen_shards.remove_invalid_escapes(items);
    RETURN CASE WHEN valid = items THEN '{0}' ELSE queen_shards.of_items(valid, key) END;
END
$$;

-- Splits a JSON array into one array for each shard. `owners` are the shards of its items.
CREATE FUNCTION queen_shards.split(items text, owners int[], OUT shards int[], OUT parts text[]) LANGUAGE sql STABLE AS $$
    SELECT array_agg(p.shard), array_agg(p.part)
      FROM (SELECT o.shard, '[' || string_agg(i.item::text, ',' ORDER BY n) || ']' AS part
              FROM unnest(owners) WITH ORDINALITY o(shard, n)
              JOIN json_array_elements(items::json) WITH ORDINALITY i(item, n) USING (n)
             GROUP BY o.shard) p
$$;

-- Joins the results of the arrays that `split` has made, in the order of the original items.
CREATE FUNCTION queen_shards.join_results(owners int[], shards int[], results text[]) RETURNS text LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF cardinality(results) = 1 THEN
        RETURN results[1];
    END IF;
    RETURN (SELECT '[' || string_agg(r.item::text, ',' ORDER BY o.n) || ']'
              FROM (SELECT u.shard, u.n, row_number() OVER (PARTITION BY u.shard ORDER BY u.n) AS place
                      FROM unnest(owners) WITH ORDINALITY u(shard, n)) o
              JOIN (SELECT u.shard, e.item, e.place
                      FROM unnest(shards, results) u(shard, result)
                     CROSS JOIN json_array_elements(u.result::json) WITH ORDINALITY e(item, place)) r USING (shard, place));
END
$$;

-- Merges the JSON results of several shards: adds numbers, joins lists, and merges objects key by key. Points of a chart are
-- merged if they are of the same time (`at`). Of texts, keeps the last one in their order, so that the key `next` of a page
-- leaves nothing out, although the next page can then repeat some entries.
CREATE FUNCTION queen_shards.merge(results json[]) RETURNS json LANGUAGE plpgsql STABLE AS $$
DECLARE
    present constant json[] := ARRAY(SELECT r FROM unnest(results) r WHERE json_typeof(r) <> 'null');
BEGIN
    IF cardinality(present) < 2 THEN
        RETURN coalesce(present[1], results[1]);
    END IF;
    RETURN CASE json_typeof(present[1])
        WHEN 'object' THEN
            (SELECT json_object_agg(k.key, k.value ORDER BY k.place)
               FROM (SELECT e.key, min(e.place) AS place,
                            coalesce(to_json(min((e.value #>> '{}')::numeric) FILTER (WHERE e.key IN ('nextMs', 'step'))),
                                     queen_shards.merge(array_agg(e.value))) AS value
                       FROM unnest(present) r CROSS JOIN json_each(r) WITH ORDINALITY e(key, value, place) GROUP BY e.key) k)
        WHEN 'array' THEN
            (SELECT coalesce(json_agg(m.value ORDER BY m.at, m.place), '[]')
               FROM (SELECT e.value ->> 'at' AS at, min(e.place) AS place, queen_shards.merge(array_agg(e.value)) AS value
                       FROM (SELECT e.value, row_number() OVER () AS place FROM unnest(present) r CROSS JOIN json_array_elements(r) e(value)) e
                      GROUP BY e.value ->> 'at', CASE WHEN e.value ->> 'at' IS NULL THEN e.place END) m)
        WHEN 'number' THEN (SELECT to_json(sum((r #>> '{}')::numeric)) FROM unnest(present) r)
        WHEN 'boolean' THEN (SELECT to_json(bool_or((r #>> '{}')::boolean)) FROM unnest(present) r)
        ELSE (SELECT to_json(max((r #>> '{}') COLLATE "C")) FROM unnest(present) r) END;
END
$$;

-- Joins pages of queen.dlq_list_json as texts, because PostgreSQL's functions for JSON refuse some payloads.
CREATE FUNCTION queen_shards.merge_pages(pages text[]) RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT format('{"records":[%s],"next":%s}', string_agg(nullif(substr(left(p, -length(t.tail) - 9), 13), ''), ',' ORDER BY n),
                  coalesce(max(nullif(left(t.tail, -1), 'null') COLLATE "C"), 'null'))
      FROM unnest(pages) WITH ORDINALITY u(p, n) CROSS JOIN LATERAL (SELECT split_part(p, '],"next":', -1) AS tail) t
$$;

CREATE FUNCTION queen_shards.merge_texts(results text[]) RETURNS json LANGUAGE sql STABLE AS $$
    SELECT CASE cardinality(results) WHEN 1 THEN results[1]::json
                ELSE queen_shards.merge(ARRAY(SELECT queen_shards.remove_invalid_escapes(r)::json FROM unnest(results) r)) END
$$;

-- Handles an error of a call. Returns if the call should be repeated, and otherwise raises the error, without the additions
-- of PL/Proxy. `reads_all` means that the call reads from several shards, and can leave out those that cannot be reached.
-- `changes_several` means that the call changes several shards. Such a call is never repeated, because some shards may have
-- committed their part.
CREATE FUNCTION queen_shards.handle_error(state text, message text, hint text, reads_all boolean, changes_several boolean) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    is_unreachable constant boolean := state LIKE '57P0_' OR state = 'XX000' AND message ~ '^PL/Proxy function .* PQ';
    -- If connecting has failed, nothing was done. If the connection was lost later, this is unknown.
    is_unsent      constant boolean := message ~ '[]] PQconnect' AND changes_several IS NOT TRUE;
    is_outdated    constant boolean := state = '55000' AND queen_shards.read_placement();
BEGIN
    IF is_unreachable AND reads_all OR is_outdated AND changes_several IS NOT TRUE THEN
        RETURN;
    END IF;
    message := regexp_replace(message, E'^(queen_shards\\.\\w+|PL/Proxy function .*?)\\(\\d+\\): \\[.*?\\] (REMOTE \\w+|PQ\\w+): ', '');
    IF is_unreachable THEN
        RAISE EXCEPTION 'a shard cannot be reached: %', message USING ERRCODE = CASE WHEN is_unsent THEN '08001' ELSE '08006' END;
    ELSIF is_outdated THEN
        RAISE EXCEPTION '%, which this router does not know yet; other shards may have done their part of the call', message
              USING ERRCODE = state, HINT = 'Call queen.place for this queue on this router, and then repeat the call.';
    ELSIF hint <> '' THEN
        RAISE EXCEPTION '%', message USING ERRCODE = state, HINT = regexp_replace(hint, '^Remote hint: ', '');
    END IF;
    RAISE EXCEPTION '%', message USING ERRCODE = state;
END
$$;

-- Returns those of the shards that can be reached, and warns of the others.
CREATE FUNCTION queen_shards.reachable(shards int[]) RETURNS int[] LANGUAGE plpgsql AS $$
DECLARE
    shard int;
    found int[] := '{}';
BEGIN
    FOREACH shard IN ARRAY shards LOOP
        BEGIN
            PERFORM queen_shards.ping(shard);
            found := found || shard;
        EXCEPTION WHEN internal_error OR admin_shutdown OR crash_shutdown OR cannot_connect_now THEN
            RAISE WARNING 'the result has nothing from shard %, which cannot be reached', shard;
        END;
    END LOOP;
    IF found = '{}' THEN
        RAISE EXCEPTION 'the shard cannot be reached' USING ERRCODE = 'connection_failure';
    END IF;
    RETURN found;
END
$$;

-- Copies new rows of the placement table from the shards. Returns whether there were any.
CREATE FUNCTION queen_shards.read_placement() RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    -- The shards have different rows if one of them failed during queen.place.
    INSERT INTO queen_shards.placement SELECT DISTINCT ON (p.tenant, p.queue) p.* FROM queen_shards.placements() p ORDER BY p.tenant, p.queue, p.shard
        ON CONFLICT (tenant, queue) DO UPDATE SET shard = excluded.shard WHERE placement.shard <> excluded.shard;
    RETURN FOUND;
END
$$;

------------------------------------------------------------------------------------------------------------------------
-- Routers: waiting for messages
------------------------------------------------------------------------------------------------------------------------

-- Opens a connection for the procedures that wait, because PL/Proxy cannot call procedures.
CREATE FUNCTION queen_shards.connect(name text, shard int) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    target constant text := (SELECT substr(o, strpos(o, '=') + 1) FROM pg_foreign_server s CROSS JOIN unnest(s.srvoptions) o
                              WHERE s.srvname = 'queen' AND starts_with(o, 'p' || shard || '='));
    login  constant text := (SELECT string_agg(format('%s=''%s''', split_part(o, '=', 1),
                                                      regexp_replace(substr(o, strpos(o, '=') + 1), E'([''\\\\])', E'\\\\\\1', 'g')), ' ')
                               FROM pg_user_mappings m CROSS JOIN unnest(m.umoptions) o WHERE m.srvname = 'queen');
BEGIN
    PERFORM queen_shards.dblink_connect(name, concat_ws(' ', target, login));
END
$$;

-- Calls a procedure on a shard, and returns its result. Asks repeatedly for the result, because dblink cannot be cancelled
-- while it waits for one.
CREATE FUNCTION queen_shards.call(shard int, statement text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    name   constant text := 'wait_' || shard;
    result text;
BEGIN
    IF name <> ALL (coalesce(queen_shards.dblink_get_connections(), '{}')) THEN
        PERFORM queen_shards.connect(name, shard);
    END IF;
    PERFORM queen_shards.dblink_exec(name, format('SET queen.tenant = %L; SET default_transaction_read_only = %s', queen.current_tenant(),
                                                  CASE (queen_shards.settings())[6] WHEN 'true' THEN 'on' ELSE 'DEFAULT' END));
    PERFORM queen_shards.dblink_send_query(name, statement);
    WHILE queen_shards.dblink_is_busy(name) = 1 LOOP
        PERFORM pg_sleep(0.01);
    END LOOP;
    result := (SELECT r.result FROM queen_shards.dblink_get_result(name) r(result text));
    -- dblink expects a last call, which returns no result.
    PERFORM FROM queen_shards.dblink_get_result(name) r(result text);
    RETURN result;
EXCEPTION WHEN connection_exception OR admin_shutdown OR crash_shutdown OR cannot_connect_now OR query_canceled THEN
    IF name = ANY (queen_shards.dblink_get_connections()) THEN
        PERFORM queen_shards.dblink_cancel_query(name), queen_shards.dblink_disconnect(name);
    END IF;
    RAISE;
END
$$;

-- Calls a procedure of queen on all shards, and merges the results.
CREATE FUNCTION queen_shards.call_all(procedure text, VARIADIC arguments text[]) RETURNS jsonb LANGUAGE plpgsql AS $$
DECLARE
    statement constant text := format('CALL queen.%I(%s)', procedure, (SELECT string_agg(quote_nullable(a), ', ') FROM unnest(arguments) a));
    shard     int;
    results   json[] := '{}';
BEGIN
    FOREACH shard IN ARRAY queen_shards.all_shards() LOOP
        BEGIN
            results := results || queen_shards.call(shard, statement)::json;
        EXCEPTION WHEN connection_exception OR admin_shutdown OR crash_shutdown OR cannot_connect_now THEN
            RAISE WARNING 'shard % cannot be reached', shard;
        END;
    END LOOP;
    RETURN queen_shards.merge(results);
END
$$;

CREATE FUNCTION queen_shards.wait(queue text, consumer_group text, timeout_ms int) RETURNS boolean LANGUAGE sql AS $$
    SELECT queen_shards.call(queen_shards.of_queue($1), format('CALL queen.wait(%L, %L, %s)', $1, $2, $3))::boolean
$$;

CREATE FUNCTION queen_shards.wait_any(queues text[], consumer_group text, timeout_ms int) RETURNS text[] LANGUAGE plpgsql AS $$
DECLARE
    shards constant int[] := ARRAY(SELECT DISTINCT queen_shards.of_queue(q) FROM unnest(queues) q);
BEGIN
    IF cardinality(shards) > 1 THEN
        RAISE EXCEPTION 'these queues are on the shards %, but queen.wait_any waits on one shard', array_to_string(shards, ', ')
              USING ERRCODE = 'feature_not_supported', HINT = 'Use one session for each shard, or place the queues on the same shard.';
    END IF;
    RETURN queen_shards.call(coalesce(shards[1], 0), format('CALL queen.wait_any(%L, %L, %s)', $1, $2, $3))::text[];
END
$$;

-- Does the same as queen.wait_changes, for all shards. The position contains the positions of all shards. On a connection
-- to each shard, queen.wait_changes runs all the time, also between two calls of this function.
CREATE FUNCTION queen_shards.wait_changes(since text, timeout_ms int) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    deadline  constant timestamptz := clock_timestamp() + make_interval(secs => timeout_ms / 1000.0);
    shards    constant int[] := queen_shards.all_shards();
    positions jsonb := CASE WHEN since LIKE '{%' THEN since ELSE '{}' END;
    found     json[] := '{}';
    -- Shards that could not be reached. The next call tries again, because connecting can take seconds.
    lost      int[] := '{}';
    shard     int;
    name      text;
    result    json;
BEGIN
    LOOP
        FOREACH shard IN ARRAY shards LOOP
            name := 'changes_' || shard;
            CONTINUE WHEN shard = ANY (lost);
            BEGIN
                IF name <> ALL (coalesce(queen_shards.dblink_get_connections(), '{}')) THEN
                    PERFORM queen_shards.connect(name, shard);
                ELSIF queen_shards.dblink_is_busy(name) = 1 THEN
                    CONTINUE;
                ELSE
                    result := (SELECT r.result FROM queen_shards.dblink_get_result(name) r(result text));
                    -- dblink expects a last call, which returns no result.
                    PERFORM FROM queen_shards.dblink_get_result(name) r(result text);
                    found := found || result || CASE WHEN positions ->> shard::text = 'lost' THEN '{"all": true}'::json END;
                    positions := positions || jsonb_build_object(shard, result ->> 'position');
                END IF;
                PERFORM queen_shards.dblink_send_query(name, format('CALL queen.wait_changes(%L, 10000)', positions ->> shard::text));
            EXCEPTION WHEN connection_exception OR admin_shutdown OR crash_shutdown OR cannot_connect_now THEN
                IF name = ANY (queen_shards.dblink_get_connections()) THEN
                    PERFORM queen_shards.dblink_disconnect(name);
                END IF;
                lost := lost || shard;
                positions := positions || jsonb_build_object(shard, 'lost');
            END;
        END LOOP;
        EXIT WHEN cardinality(found) > 0 OR clock_timestamp() >= deadline;
        PERFORM pg_sleep(0.01);
    END LOOP;
    RETURN jsonb_build_object('position', positions::text,
                              'queues', coalesce((SELECT jsonb_agg(q) FROM unnest(found) r CROSS JOIN json_array_elements(r -> 'queues') q), '[]'),
                              'all', coalesce((SELECT bool_or((r ->> 'all')::boolean) FROM unnest(found) r), false));
END
$$;

------------------------------------------------------------------------------------------------------------------------
-- Routers: the functions and views of queen
------------------------------------------------------------------------------------------------------------------------

-- set_router writes two functions for each function of queen. For example, for queen.release(lease_id):
--   queen_shards.release(shard, settings, lease_id)   PL/Proxy: runs SELECT queen.release(lease_id) on the shard
--   queen.release(lease_id)                           finds the shard, calls the function above, and handles its errors

-- How a router runs each public function of queen. set_router fails if a function is missing here. {name} is an argument of the
-- function.
CREATE VIEW queen_shards.rule AS
SELECT f.name, r.kind, r.shards, r.detail
  FROM (VALUES
    -- Runs on one shard.
    ('one', 'queen_shards.of_queue({queue})', NULL,
     'push push_many pop pop_json configure configure_json drop_queue seek seek_preview pause_group resume_group cancel '
     'schedule unschedule run_schedule job_state run_now job '
     'cancel_timer timer partition_list group_lag rate tail_messages queue_status dlq_purge dlq_note declare_jobs'),
    ('one', 'queen_shards.of_partition({partition_id}::text)', NULL,
     'ack message message_groups message_life read record_reveal record_trace traces dlq_delete'),
    ('one', 'queen_shards.of_lease({lease_id})', NULL, 'ack_lease nack release renew_lease renew_lease_json'),
    ('one', 'queen_shards.of_dead_letters(ARRAY[{dlq_id}])', NULL, 'dlq_move_v1 dlq_delete_row dlq_repair dlq_record_json'),
    ('one', 'queen_shards.of_selection({ids}, {filter})', NULL, 'dlq_plan dlq_discard dlq_effect dlq_selected'),
    ('one', 'queen_shards.of_dead_letters({ids})', NULL, 'dlq_record_reveal'),
    ('one', 'queen_shards.of_plan({plan_id})', NULL, 'dlq_plan_repair dlq_send_repair'),
    ('one', 'queen_shards.of_plan({plan_id})', NULL,
     'dlq_approve dlq_cancel_plan dlq_pause_plan dlq_resume_plan dlq_run dlq_widen dlq_plan_status dlq_plan_records'),
    ('one', 'queen_shards.of_operations({operations}::text)', NULL, 'transaction transaction_json timers_json'),
    ('one', '0', NULL, 'compatibility'),
    -- Runs on several shards, and merges their results. `detail` is the order of the rows.
    ('all', 'queen_shards.of_queue_or_all({queue})', NULL,
     'job_counts dlq_count dlq_events dlq_stats find_messages history search_messages verify drop_consumer_group dlq_list_json'),
    ('all', 'queen_shards.of_queue_or_all({queue})', 'failed_at DESC, id DESC', 'dlq dlq_list'),
    ('all', 'queen_shards.of_queue_or_all({queue})', 'pending + approved DESC', 'dlq_failures'),
    ('all', 'queen_shards.of_queue_or_all({queue})', NULL, 'dlq_export'),
    ('all', 'queen_shards.of_queue_or_all({queue})', 'page_cursor COLLATE "C" DESC', 'messages'),
    ('all', 'queen_shards.of_queue_or_all({queue})', 'page_cursor COLLATE "C"', 'jobs'),
    -- Without queues, the report goes to shard 0, which also refuses a NULL.
    ('all', 'coalesce(nullif(ARRAY(SELECT DISTINCT queen_shards.of_queue(q) FROM unnest({queues}) q), ''{}''), ''{0}'')', NULL, 'report_worker'),
    ('all', 'queen_shards.all_shards()', NULL,
     'delete_traces depths set_subscription status maintain record_counts oldest_transaction find_names find_jobs dlq_ancestry key_problems'),
    ('all', 'queen_shards.all_shards()', 'last_seen_at DESC', 'trace_names'),
    ('all', 'queen_shards.all_shards()', 'created_at DESC, id DESC', 'traces_by_name'),
    ('all', 'ARRAY(SELECT DISTINCT queen_shards.of_partition(id::text) FROM unnest({partition_ids}) id)', NULL, 'messages_at'),
    ('all', 'ARRAY(SELECT DISTINCT queen_shards.of_lease(id) FROM unnest({lease_ids}) id)', NULL, 'renew_leases'),
    -- Runs on one shard after the other, until a shard has messages.
    ('any', 'shard', NULL, 'pop_matching pop_matching_json'),
    -- Sends each item of a JSON array to its shard. `shards` is the key with the queue or the partition id of an item, and
    -- `detail` is the call on the shard for its part of the array.
    ('items', 'queue', '(SELECT json_agg(r)::text FROM queen.push_batch({part}::json) r)', 'push_batch'),
    ('items', 'queue', '(SELECT json_agg(r)::text FROM queen.push_items({part}) r)', 'push_items'),
    ('items', 'queue', 'queen.push_batch_json({part})', 'push_batch_json'),
    ('items', 'queue', 'queen.due_json({part})', 'due_json'),
    ('items', 'partitionId', '(SELECT json_agg(r)::text FROM queen.ack_batch({part}::json, $4) r)', 'ack_batch'),
    ('items', 'partitionId', 'queen.ack_batch_json({part}, $4)', 'ack_batch_json'),
    ('items', 'acknowledgments', 'queen.ack_many_json({part})', 'ack_many_json'),
    -- Runs the function of the same name in this extension.
    ('own', NULL, NULL, 'wait wait_any wait_changes'),
    -- Procedures that run on all shards.
    ('each', NULL, NULL, 'run_maintenance run_replays run_timers'),
    -- Runs in the router.
    ('local', NULL, NULL, 'help current_tenant actor decode_segment depth job_json offset_before place shorten_texts'),
    ('local', NULL, NULL, 'dlq_matches payload_filter'),
    ('refused', NULL, NULL, 'flush process_once next set_compatibility')) r(kind, shards, detail, names)
 CROSS JOIN regexp_split_to_table(r.names, ' ') f(name);

-- Creates a PL/Proxy function. `statement` is the SELECT statement for the shards, without the word SELECT.
CREATE FUNCTION queen_shards.make_remote(name text, arguments text, result text, run text, statement text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    EXECUTE format('CREATE OR REPLACE FUNCTION queen_shards.%I(%s) RETURNS SETOF %s LANGUAGE plproxy AS %L', name, arguments, result,
                   format('CLUSTER ''queen''; %s; SELECT %s;', run, statement));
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
    %s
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

    PERFORM queen_shards.make_remote('ping', 'a1 int', 'int', 'RUN ON a1',
        format('CASE s.shards WHEN %s THEN s.this ELSE -1 END AS r FROM queen_shards.setup s', cardinality(connections)));
    PERFORM queen_shards.make_remote('prepare_logins', '', 'boolean', 'RUN ON ALL', 'queen_shards.prepare_login() AS r');
    PERFORM queen_shards.make_remote('info', 'a1 int, a2 text[], OUT queues bigint, OUT bytes bigint, OUT standby_lag interval, OUT version text',
        'record', 'RUN ON a1', $$(SELECT count(*) FROM queen.queues) AS queues, pg_database_size(current_database()) AS bytes,
        (SELECT min(coalesce(r.replay_lag, '0')) FROM pg_stat_replication r) AS standby_lag,
        (SELECT e.extversion FROM pg_extension e WHERE e.extname = 'queen') AS version WHERE $$ || settings);
    PERFORM queen_shards.make_remote('placements', '', 'queen_shards.placement', 'RUN ON ALL', 'p.* FROM queen_shards.placement p');
    PERFORM queen_shards.make_remote('add_placements', 'a1 uuid[], a2 text[], a3 int[]', 'text', 'RUN ON ALL',
                                     'queen_shards.add_placement($1, $2, $3)::text AS r');
    PERFORM queen_shards.make_remote('find_dead_letters', 'a1 int[], a2 text[], a3 uuid[]', 'int', 'RUN ON unnest(a1)',
        's.this AS r FROM queen_shards.setup s WHERE ' || settings
        || ' AND EXISTS (SELECT FROM unnest($3) i WHERE queen.dlq_record_json(i) IS NOT NULL)');
    PERFORM queen_shards.make_remote('find_plan', 'a1 int[], a2 text[], a3 uuid', 'int', 'RUN ON unnest(a1)',
        's.this AS r FROM queen_shards.setup s WHERE ' || settings || ' AND EXISTS (SELECT FROM queen.replay_plans p WHERE p.plan_id = $3)');
    FOR n IN 0..cardinality(connections) - 1 LOOP
        IF queen_shards.ping(n) <> n THEN
            RAISE EXCEPTION 'connection % does not lead to shard % of %', n + 1, n, cardinality(connections) USING ERRCODE = '22023',
                  HINT = 'Name all shards in the order of their numbers. queen_shards.set_shard sets the number of a shard.';
        END IF;
    END LOOP;
    PERFORM FROM queen_shards.prepare_logins();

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
    END LOOP;
    PERFORM queen_shards.make_view(c.oid, c.relname, settings)
       FROM pg_class c
      WHERE c.relnamespace = 'queen'::regnamespace AND c.relkind = 'v' AND c.relname <> 'shards'
       AND EXISTS (SELECT FROM aclexplode(c.relacl) a WHERE a.grantee <> c.relowner);

    -- Let all shards know the placements of each.
    PERFORM queen_shards.read_placement();
    PERFORM queen_shards.add_placements(array_agg(p.tenant), array_agg(p.queue), array_agg(p.shard)) FROM queen_shards.placement p;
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
        'record', 'SPLIT a1, a3; RUN ON a1',
        format('($1)[1] AS shard, %s AS answer WHERE %s', replace(statement, '{part}', '($3)[1]'), settings));
    -- If all items belong to one shard, the list needs no array, which would cost about as much as reading it.
    PERFORM queen_shards.make_remote(p.proname, 'a1 int, a2 text[], a3 text' || CASE p.pronargs WHEN 2 THEN ', a4 text' ELSE '' END,
                                     'text', 'RUN ON a1', format('%s AS r WHERE %s', replace(statement, '{part}', '$3'), settings));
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
        p.proname, concat(CASE kind WHEN 'all' THEN 'a1 int[]' ELSE 'a1 int' END, ', a2 text[]', types, outputs),
        CASE result WHEN 'void' THEN 'text' ELSE result END, CASE kind WHEN 'all' THEN 'RUN ON unnest(a1)' ELSE 'RUN ON a1' END,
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
        WHEN targets IS NOT NULL THEN format('SELECT %s INTO %s FROM ', CASE kind WHEN 'all' THEN merged ELSE 'f.*' END, targets) || source || ';'
        WHEN result = 'void' THEN 'PERFORM FROM ' || source || ';'
        ELSE concat('RETURN (SELECT ', CASE WHEN kind = 'one' THEN 'f' WHEN result = 'bigint' THEN 'sum(f)' WHEN result = 'interval' THEN 'max(f)'
                                            WHEN p.proname = 'dlq_list_json' THEN 'queen_shards.merge_pages(array_agg(f))'
                                            ELSE 'queen_shards.merge_texts(array_agg(f::text))::' || result END, ' FROM ', source, ');') END;
    PERFORM queen_shards.make_local(queen_shards.header(p), queen_shards.check_transaction(p) || replace(action, '%s', shards),
                                    -- An export must fail, and not leave out a shard that is down.
                                    CASE WHEN p.proname = 'dlq_export' THEN replace(action, '%s', shards)
                                         WHEN kind = 'all' THEN replace(action, '%s', 'queen_shards.reachable(' || shards || ')')
                                         ELSE replace(replace(action, '%s', shards), 'queen_shards.all_shards()',
                                                      'queen_shards.reachable(queen_shards.all_shards())') END,
                                    kind IN ('all', 'any') AND p.proname <> 'dlq_export');
END
$make$;

-- Creates a function that returns these columns of a view from all shards.
CREATE FUNCTION queen_shards.make_reader(name text, view regclass, columns name[], settings text) RETURNS void LANGUAGE plpgsql AS $make$
DECLARE
    outputs constant text := (SELECT string_agg(format('OUT %I %s', attname, format_type(atttypid, atttypmod)), ', ' ORDER BY attnum)
                                FROM pg_attribute WHERE attrelid = view AND attname = ANY (columns));
    list    constant text := (SELECT string_agg(format('f.%I', attname), ', ' ORDER BY attnum)
                                FROM pg_attribute WHERE attrelid = view AND attname = ANY (columns));
    action  constant text := format('RETURN QUERY SELECT f.* FROM queen_shards.%I(%%s, queen_shards.settings()) f;', name);
BEGIN
    PERFORM queen_shards.make_remote(name, 'a1 int[], a2 text[], ' || outputs, 'record', 'RUN ON unnest(a1)',
                                     format('%s FROM %s f WHERE %s', list, view, settings));
    PERFORM queen_shards.make_local(format('FUNCTION queen_shards.%I(%s) RETURNS SETOF record', name, outputs),
                                    format(action, 'queen_shards.all_shards()'), format(action, 'queen_shards.reachable(queen_shards.all_shards())'), true);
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
        source := '(SELECT min(m.ended_at) AS ended_at, max(m.took) AS took, min(m.next_at) AS next_at, sum(m.lost_hints)::bigint AS lost_hints FROM queen_shards.maintenance() m) f';
    END IF;
    EXECUTE (SELECT format('CREATE OR REPLACE VIEW %s AS SELECT %s FROM %s', view, string_agg(
                               format('%s.%I%s AS %2$I', CASE WHEN name = 'queues' AND attname = ANY (options) THEN 'o' ELSE 'f' END, attname,
                                      CASE WHEN attcollation > 100 THEN ' COLLATE ' || attcollation::regcollation ELSE '' END), ', ' ORDER BY attnum), source)
               FROM pg_attribute WHERE attrelid = view AND attnum > 0);
END
$make$;

------------------------------------------------------------------------------------------------------------------------
-- Routers: for operators
------------------------------------------------------------------------------------------------------------------------

-- queen.place: chooses the shard of a queue that does not exist yet. Without this call, the shard follows from the queue's name.
CREATE FUNCTION queen.place(queue text, shard int) RETURNS void LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    tenant constant uuid := queen.current_tenant();
BEGIN
    -- This fails if a shard cannot be reached. Otherwise the queue could exist there, and its messages would be hidden.
    BEGIN
        PERFORM queen_shards.read_placement();
    EXCEPTION WHEN internal_error OR admin_shutdown OR crash_shutdown OR cannot_connect_now THEN
        RAISE EXCEPTION 'a queue can only be placed while all shards can be reached' USING ERRCODE = '08001',
              HINT = 'The view queen.shards lists the shards.';
    END;
    IF shard <> ALL (queen_shards.all_shards()) THEN
        RAISE EXCEPTION 'there is no shard %', shard USING ERRCODE = '22023', HINT = 'The view queen.shards lists the shards.';
    ELSIF EXISTS (SELECT FROM queen.queues q WHERE q.queue = $1) OR EXISTS (SELECT FROM queen.timers t WHERE t.queue = $1)
          OR EXISTS (SELECT FROM queen.schedules s WHERE s.queue = $1) THEN
        IF queen_shards.of_queue($1) <> shard THEN
            RAISE EXCEPTION 'queue "%" already exists on shard %', $1, queen_shards.of_queue($1)
                  USING ERRCODE = 'feature_not_supported', HINT = 'A queue can only be placed before the first push. Drop the queue first.';
        END IF;
        RETURN;
    END IF;
    PERFORM queen_shards.add_placements(ARRAY[tenant], ARRAY[$1], ARRAY[shard]);
    PERFORM queen_shards.read_placement();
END
$$;
COMMENT ON FUNCTION queen.place(text, int) IS
'Chooses the shard of a queue that does not exist yet. Only for routers, see docs/guides/several-servers.md.
Example: SELECT queen.place(''orders'', 3);';
REVOKE ALL ON FUNCTION queen.place(text, int) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.place(text, int) TO queen_admin;

CREATE FUNCTION queen_shards.list(OUT shard int, OUT address text, OUT reachable boolean, OUT queues bigint, OUT bytes bigint,
                                  OUT standby_lag interval, OUT version text) RETURNS SETOF record LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    FOR shard, address IN
        SELECT n, substr(o, strpos(o, '=') + 1) FROM unnest(queen_shards.all_shards()) n
          JOIN (SELECT unnest(srvoptions) AS o FROM pg_foreign_server WHERE srvname = 'queen') s ON starts_with(o, 'p' || n || '=') ORDER BY n
    LOOP
        BEGIN
            SELECT true, i.* INTO reachable, queues, bytes, standby_lag, version FROM queen_shards.info(shard, queen_shards.settings()) i;
        EXCEPTION WHEN internal_error OR admin_shutdown OR crash_shutdown OR cannot_connect_now THEN
            SELECT false INTO reachable, queues, bytes, standby_lag, version;
        END;
        RETURN NEXT;
    END LOOP;
END
$$;

CREATE VIEW queen.shards AS SELECT * FROM queen_shards.list();
COMMENT ON VIEW queen.shards IS 'The shards of a router, with the number of the current tenant''s queues. standby_lag is NULL if a shard has no standby.';
GRANT SELECT ON queen.shards TO queen_viewer, queen_sidecar;
