\echo Use "CREATE EXTENSION queen_shards" to load this file. \quit

-- Distributes queues over several PostgreSQL servers, see docs/guides/shards.md. Each server (a shard) has the extension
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

-- Returns the shards that have the objects with these ids. `finder` is the function that returns the shard of each. Fails if
-- an object may be on a shard that cannot be reached.
CREATE FUNCTION queen_shards.locate(finder text, ids uuid[]) RETURNS int[] LANGUAGE plpgsql AS $$
DECLARE
    wanted  constant uuid[] := ARRAY(SELECT DISTINCT id FROM unnest(ids) id WHERE id IS NOT NULL);
    reached constant int[] := queen_shards.answering(queen_shards.all_shards());
    owners  int[];
BEGIN
    EXECUTE format('SELECT ARRAY(SELECT s FROM queen_shards.%I($1, queen_shards.settings(), $2) s)', finder) INTO owners USING reached, wanted;
    IF cardinality(owners) < cardinality(wanted) THEN
        PERFORM queen_shards.require(queen_shards.all_shards(), reached);
    END IF;
    -- Any shard can report that there is no such object.
    RETURN coalesce((SELECT array_agg(DISTINCT s) FROM unnest(owners) s), ARRAY[coalesce(reached[1], 0)]);
END
$$;

-- Returns the shard that has these dead letters.
CREATE FUNCTION queen_shards.of_dead_letters(ids uuid[]) RETURNS int LANGUAGE plpgsql AS $$
DECLARE
    shards constant int[] := queen_shards.locate('find_dead_letters', ids);
BEGIN
    IF cardinality(shards) > 1 THEN
        RAISE EXCEPTION 'these dead letters are on the shards %', array_to_string(shards, ', ')
              USING ERRCODE = 'feature_not_supported', HINT = 'Make a separate call for the dead letters of each queue.';
    END IF;
    RETURN shards[1];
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
    RETURN (queen_shards.locate('find_plans', ARRAY[id]))[1];
END
$$;

-- Returns the shards with these entries of the audit log. Each shard counts seq by itself, so a cursor would skip entries of others.
CREATE FUNCTION queen_shards.of_events(queue text, id uuid, has_cursor boolean) RETURNS int[] LANGUAGE plpgsql AS $$
DECLARE
    shards constant int[] := CASE WHEN queue IS NULL AND id IS NOT NULL THEN queen_shards.locate('find_events', ARRAY[id])
                                  ELSE queen_shards.of_queue_or_all(queue) END;
BEGIN
    IF has_cursor AND cardinality(shards) > 1 THEN
        RAISE EXCEPTION 'name a queue to read further in the audit log, because each shard numbers its own entries'
              USING ERRCODE = 'feature_not_supported', HINT = 'To follow the entries of all queues, connect to each shard.';
    END IF;
    RETURN shards;
END
$$;

-- Returns the shards of a list that may be limited to a queue, to partitions, or to single dead letters.
CREATE FUNCTION queen_shards.of_list(queue text, partition_ids uuid[], dead_letters uuid[]) RETURNS int[] LANGUAGE plpgsql AS $$
BEGIN
    RETURN CASE WHEN queue IS NOT NULL THEN ARRAY[queen_shards.of_queue(queue)]
                WHEN partition_ids[1] IS NOT NULL THEN ARRAY(SELECT DISTINCT queen_shards.of_partition(id::text) FROM unnest(partition_ids) id)
                WHEN dead_letters IS NOT NULL THEN queen_shards.locate('find_dead_letters', dead_letters)
                ELSE queen_shards.all_shards() END;
END
$$;

-- Returns the first shard that answers, or 0.
CREATE FUNCTION queen_shards.first_answering() RETURNS int LANGUAGE plpgsql AS $$
BEGIN
    RETURN coalesce((SELECT s FROM unnest(queen_shards.all_shards()) s WHERE queen_shards.answering(ARRAY[s]) <> '{}' LIMIT 1), 0);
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

-- Returns the settings of this session that shards need for a call. The built-in values of the two defaults are sent as
-- empty texts, so that the shard decides. A router on a standby does not count as read-only.
CREATE FUNCTION queen_shards.settings() RETURNS text[] LANGUAGE sql STABLE AS $$
    SELECT ARRAY[queen.current_tenant()::text, queen.actor(), coalesce(nullif(current_setting('queen.default_parallel'), 'default'), ''),
                 coalesce(nullif(current_setting('queen.default_subscription_mode'), 'new'), ''), current_setting('TimeZone'),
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

CREATE FUNCTION queen_shards.merge_texts(results text[]) RETURNS json LANGUAGE sql STABLE AS $$
    SELECT CASE cardinality(results) WHEN 1 THEN results[1]::json
                ELSE queen_shards.merge(ARRAY(SELECT queen_shards.remove_invalid_escapes(r)::json FROM unnest(results) r)) END
$$;

-- Handles an error of a call. Returns if the call should be repeated, and otherwise raises the error, without the additions
-- of PL/Proxy. `reads_all` means that the call can be repeated without the shards that cannot be reached.
-- `changes_several` means that the call changes several shards. Such a call is never repeated, because some shards may have
-- committed their part.
CREATE FUNCTION queen_shards.handle_error(state text, message text, hint text, reads_all boolean, changes_several boolean) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    is_unreachable constant boolean := state LIKE '57P0_' OR state = 'XX000' AND message ~ '^PL/Proxy function .* PQ';
    -- If connecting has failed, nothing was done. If the connection was lost later, this is unknown.
    is_unsent      constant boolean := message ~ '[]] PQconnect' AND changes_several IS NOT TRUE;
    is_outdated    constant boolean := state = '55000' AND queen_shards.read_placement();
BEGIN
    IF (is_unreachable OR state = '08001') AND reads_all OR is_outdated AND changes_several IS NOT TRUE THEN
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

-- Copies new rows of the placement table from the shards that answer. Returns whether there were any.
CREATE FUNCTION queen_shards.read_placement() RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    -- The shards have different rows if one of them failed during queen.place.
    INSERT INTO queen_shards.placement SELECT DISTINCT ON (p.tenant, p.queue) p.*
      FROM queen_shards.placements(queen_shards.answering(queen_shards.all_shards())) p ORDER BY p.tenant, p.queue, p.shard
        ON CONFLICT (tenant, queue) DO UPDATE SET shard = excluded.shard WHERE placement.shard <> excluded.shard;
    RETURN FOUND;
END
$$;

------------------------------------------------------------------------------------------------------------------------
-- Routers: shards that do not answer
------------------------------------------------------------------------------------------------------------------------

-- A stopped shard refuses connections, so its calls fail at once. A silent one, whose machine hangs, would hold them for
-- ever: PL/Proxy checks its timeouts only when data arrives, and a cancelled call waits for the shard, too. So the router
-- probes each shard that is in use with a new connection, and sends no calls to a silent one. Logins can also hang while
-- open connections work. So only a witness, the connection of an earlier probe, can prove that a shard is silent.

-- Returns the result of the last probe: the time until which it holds, in milliseconds since 1970, negative if a login hung,
-- and then odd if a witness was silent, too. Sessions share it in an unlogged sequence,
-- which a rollback does not undo, and which needs no transaction id.
CREATE FUNCTION queen_shards.last_probe(shard int) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    shared constant bigint := CASE WHEN NOT pg_is_in_recovery() THEN pg_sequence_last_value(('queen_shards.probe_' || shard)::regclass) END;
    own    constant bigint := nullif(current_setting('queen_shards.probe_' || shard, true), '');
BEGIN
    RETURN CASE WHEN abs(own) > abs(shared) THEN own ELSE coalesce(shared, own, 0) END;
END
$$;

-- A read-only transaction cannot set a sequence, and keeps the result for its own session.
CREATE FUNCTION queen_shards.note_probe(shard int, hangs boolean, is_silent boolean, took interval) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    -- A probe delays the call that makes it, so slow ones are rare. They are slow while the first of a shard's hosts is away.
    until constant bigint := date_part('epoch', clock_timestamp() + CASE WHEN hangs THEN '10 s' ELSE greatest('3 s', 10 * took) END) * 1000;
    value constant bigint := CASE WHEN hangs THEN -(until / 2 * 2 + is_silent::int) ELSE until END;
BEGIN
    IF current_setting('transaction_read_only')::boolean THEN
        PERFORM set_config('queen_shards.probe_' || shard, value::text, false);
    ELSE
        PERFORM setval(('queen_shards.probe_' || shard)::regclass, value);
    END IF;
END
$$;

-- Opens a connection to a shard. Returns 'accepted', 'refused' or 'hangs'.
CREATE FUNCTION queen_shards.log_in(name text, shard int) RETURNS text LANGUAGE plpgsql SET lc_messages = 'C' AS $$
DECLARE
    failure text;
BEGIN
    -- A cancelled probe can leave its connection behind.
    PERFORM queen_shards.disconnect(name), queen_shards.connect(name, shard);
    RETURN 'accepted';
EXCEPTION WHEN connection_exception THEN
    GET STACKED DIAGNOSTICS failure = PG_EXCEPTION_DETAIL;
    -- A server that refuses a login, for example because it is full, still serves the connections that it has.
    RETURN CASE WHEN failure ~ 'timeout expired|timed out|No route to host' AND failure !~ 'FATAL' THEN 'hangs' ELSE 'refused' END;
END
$$;

-- Returns whether a witness answers within two seconds, or NULL if the session has no such connection or has lost it.
CREATE FUNCTION queen_shards.ask_witness(name text) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    deadline constant timestamptz := clock_timestamp() + '2 s';
BEGIN
    -- The question of an earlier probe may still be open, or have an answer that is old by now.
    IF queen_shards.dblink_is_busy(name) = 0 THEN
        PERFORM FROM queen_shards.dblink_get_result(name) r(result text);
        PERFORM FROM queen_shards.dblink_get_result(name) r(result text);
        IF queen_shards.dblink_send_query(name, 'SELECT 1') = 0 THEN
            RAISE connection_failure;
        END IF;
    END IF;
    WHILE queen_shards.dblink_is_busy(name) = 1 LOOP
        IF clock_timestamp() > deadline THEN
            RETURN false;
        END IF;
        PERFORM pg_sleep(0.01);
    END LOOP;
    PERFORM FROM queen_shards.dblink_get_result(name) r(result text);
    RETURN true;
EXCEPTION WHEN OTHERS THEN
    PERFORM queen_shards.disconnect(name);
    RETURN NULL;
END
$$;

-- Takes one of a shard's four places for witnesses until the session ends. A witness for each session of a router could
-- exhaust the shard's connections.
CREATE FUNCTION queen_shards.take_witness_place(shard int) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    FOR place IN 1..4 LOOP
        IF pg_try_advisory_lock(('queen_shards.probe_' || shard)::regclass::int, place) THEN
            RETURN true;
        END IF;
    END LOOP;
    RETURN false;
END
$$;

-- Returns whether a shard answers. `is_check` means that the session watches the shards: it tests a login in any case, and keeps
-- a witness even if no place is free.
CREATE FUNCTION queen_shards.probe(shard int, is_check boolean DEFAULT false) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    begun     constant timestamptz := clock_timestamp();
    last      constant bigint := queen_shards.last_probe(shard);
    prefix    constant text := format('probe_%s_', shard);
    kept      constant text[] := ARRAY(SELECT n FROM unnest(queen_shards.dblink_get_connections()) n WHERE starts_with(n, prefix));
    witness   constant text := prefix || hashtextextended(queen_shards.address(shard), 0);
    answers   boolean;
    login     text := 'accepted';
    hangs     boolean;
    is_silent boolean;
BEGIN
    -- Meanwhile, other sessions go by the last result.
    IF abs(last) < date_part('epoch', begun + '3 s') * 1000 THEN
        PERFORM queen_shards.note_probe(shard, last < 0, last % 2 = -1, '0');
    END IF;
    answers := queen_shards.ask_witness(witness);
    -- A call needs no login if it has a connection, so it does not wait for one that may hang.
    IF is_check OR answers IS NOT TRUE THEN
        login := queen_shards.log_in(CASE WHEN answers IS NULL THEN witness ELSE prefix END, shard);
    END IF;
    PERFORM queen_shards.disconnect(n) FROM unnest(kept || prefix) n WHERE n <> witness OR NOT answers AND login <> 'hangs';
    IF login = 'accepted' AND kept = '{}' AND NOT is_check AND NOT queen_shards.take_witness_place(shard) THEN
        PERFORM queen_shards.disconnect(witness);
    END IF;
    hangs := login = 'hangs' AND answers IS NOT TRUE;
    is_silent := coalesce(NOT answers, queen_shards.last_probe(shard) % 2 = -1);
    PERFORM queen_shards.note_probe(shard, hangs, is_silent, clock_timestamp() - begun), pg_stat_clear_snapshot();
    -- Nothing else frees the sessions that are in a call of PL/Proxy. `enter` marks them.
    PERFORM pg_terminate_backend(a.pid) FROM pg_stat_activity a
      WHERE hangs AND a.datname = current_database() AND a.pid <> pg_backend_pid() AND a.state = 'active'
        AND a.application_name ~ format('^queen_shards calls.* (%s|more)( |$)', shard)
        AND (is_silent OR a.query_start < begun - '20 s'::interval);
    RETURN login = 'accepted';
EXCEPTION WHEN query_canceled THEN
    -- Nothing was learned, so the last result must not hold any longer than before.
    IF NOT current_setting('transaction_read_only')::boolean THEN
        PERFORM setval(('queen_shards.probe_' || shard)::regclass, last);
    END IF;
    RAISE;
END
$$;

-- While logins hang, only a session goes on that has a connection, because an earlier call of it has committed.
CREATE FUNCTION queen_shards.refuse_if_silent(shard int) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    last      bigint := queen_shards.last_probe(shard);
    may_go_on boolean := current_setting('queen_shards.called_' || shard, true) IS NOT DISTINCT FROM 'yes';
BEGIN
    IF abs(last) < date_part('epoch', clock_timestamp()) * 1000 THEN
        may_go_on := may_go_on AND statement_timestamp() > clock_timestamp() - '20 s'::interval;
        PERFORM queen_shards.probe(shard);
        last := queen_shards.last_probe(shard);
    END IF;
    IF last % 2 = -1 OR last < 0 AND NOT may_go_on THEN
        RAISE EXCEPTION 'a shard cannot be reached: shard % does not answer', shard USING ERRCODE = '08001';
    ELSIF NOT may_go_on THEN
        PERFORM set_config('queen_shards.called_' || shard, 'yes', false);
    END IF;
END
$$;

-- PL/Proxy calls this for each shard of a call, before it sends anything. Until the call ends, the session's application_name
-- lists its shards, for `probe`. A name has room for 63 bytes.
CREATE FUNCTION queen_shards.enter(number int, shards int) RETURNS int LANGUAGE plpgsql AS $$
DECLARE
    -- An id that no shard has issued can contain any number.
    shard constant int := number & (shards - 1);
    name  text := current_setting('application_name');
BEGIN
    PERFORM queen_shards.refuse_if_silent(shard);
    IF name NOT LIKE '% more' THEN
        name := set_config('application_name', name || ' ' || CASE WHEN length(name) < 55 THEN shard::text ELSE 'more' END, true);
    END IF;
    RETURN shard;
END
$$;

CREATE FUNCTION queen_shards.enter(numbers int[], shards int) RETURNS SETOF int LANGUAGE plpgsql AS $$
BEGIN
    RETURN QUERY SELECT queen_shards.enter(n, shards) FROM unnest(numbers) n;
END
$$;

-- Returns those of the shards that answer a call.
CREATE FUNCTION queen_shards.answering(shards int[]) RETURNS int[] LANGUAGE plpgsql AS $$
DECLARE
    shard   int;
    reached int[] := '{}';
BEGIN
    FOREACH shard IN ARRAY shards LOOP
        -- The first attempt may find a connection from before a restart of the shard.
        FOR attempt IN 1..2 LOOP
            BEGIN
                PERFORM queen_shards.ping(shard);
                reached := reached || shard;
                EXIT;
            EXCEPTION WHEN connection_exception OR internal_error OR admin_shutdown OR crash_shutdown OR cannot_connect_now THEN
                EXIT WHEN SQLSTATE = '08001' OR SQLERRM ~ '[]] PQconnect';
            END;
        END LOOP;
    END LOOP;
    RETURN reached;
END
$$;

CREATE FUNCTION queen_shards.missing(needed int[], reached int[]) RETURNS int[] LANGUAGE sql IMMUTABLE AS $$
    SELECT ARRAY(SELECT s FROM unnest(needed) s WHERE s <> ALL (reached) ORDER BY s)
$$;

-- Fails unless all needed shards were reached. `state` is 08001 if the call has done nothing, and otherwise 08006.
CREATE FUNCTION queen_shards.require(needed int[], reached int[], state text DEFAULT '08001') RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF NOT needed <@ reached THEN
        RAISE EXCEPTION 'a shard cannot be reached: the call needs shard %', array_to_string(queen_shards.missing(needed, reached), ', ')
              USING ERRCODE = state, HINT = 'The view queen.shards lists the shards.';
    END IF;
END
$$;

-- Tells the client that a result is partial. Programs go by the SQLSTATE, and find the number of the shard in the detail.
CREATE FUNCTION queen_shards.warn_of_missing(shard int) RETURNS void LANGUAGE plpgsql SET client_min_messages = warning AS $$
BEGIN
    RAISE WARNING 'the result has nothing from shard %, which cannot be reached', shard USING ERRCODE = '01QS1', DETAIL = shard;
END
$$;

-- For lists: returns those of the shards that can be reached, and warns of the others. Fails if none is left.
CREATE FUNCTION queen_shards.reachable(shards int[]) RETURNS int[] LANGUAGE plpgsql AS $$
DECLARE
    reached constant int[] := queen_shards.answering(shards);
BEGIN
    IF reached = '{}' THEN
        PERFORM queen_shards.require(shards, reached);
    END IF;
    PERFORM queen_shards.warn_of_missing(s) FROM unnest(queen_shards.missing(shards, reached)) s;
    RETURN reached;
END
$$;

------------------------------------------------------------------------------------------------------------------------
-- Routers: waiting for messages
------------------------------------------------------------------------------------------------------------------------

-- Returns the connection string of a shard.
CREATE FUNCTION queen_shards.address(shard int) RETURNS text LANGUAGE sql STABLE AS $$
    SELECT substr(o, strpos(o, '=') + 1) FROM pg_foreign_server s CROSS JOIN unnest(s.srvoptions) o
     WHERE s.srvname = 'queen' AND starts_with(o, 'p' || shard || '=')
$$;

-- Opens a connection for the procedures that wait, because PL/Proxy cannot call procedures. A connect_timeout in the
-- shard's connection string overrides ours.
CREATE FUNCTION queen_shards.connect(name text, shard int) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    target constant text := queen_shards.address(shard);
    login  constant text := (SELECT string_agg(format('%s=''%s''', split_part(o, '=', 1),
                                                      regexp_replace(substr(o, strpos(o, '=') + 1), E'([''\\\\])', E'\\\\\\1', 'g')), ' ')
                               FROM pg_user_mappings m CROSS JOIN unnest(m.umoptions) o WHERE m.srvname = 'queen');
BEGIN
    -- From PostgreSQL 16 on, dblink ignores connect_timeout.
    IF current_setting('server_version_num')::int >= 160000 THEN
        PERFORM queen.cancel_after(coalesce(substring(target FROM 'connect_timeout *= *''?([0-9]{1,6})')::int, 5));
    END IF;
    -- Like PL/Proxy, ignore the login if the string names a user.
    PERFORM queen_shards.dblink_connect(name, concat_ws(' ', 'connect_timeout=5', target, CASE WHEN target !~ 'user=' THEN login END));
    PERFORM queen.cancel_after(0);
EXCEPTION WHEN query_canceled OR OTHERS THEN
    IF queen.cancel_after(0) THEN
        RAISE EXCEPTION 'could not establish connection' USING ERRCODE = '08001', DETAIL = 'timeout expired';
    END IF;
    RAISE;
END
$$;

CREATE FUNCTION queen_shards.disconnect(name text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF name = ANY (queen_shards.dblink_get_connections()) THEN
        PERFORM queen_shards.dblink_disconnect(name);
    END IF;
END
$$;

-- Runs a statement on a connection to a shard. Asks repeatedly for the result, because dblink cannot be cancelled while it
-- waits for one.
CREATE FUNCTION queen_shards.ask(name text, shard int, statement text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    rounds int := 0;
    result text;
BEGIN
    IF queen_shards.dblink_send_query(name, statement) = 0 THEN
        RAISE EXCEPTION 'the connection was lost' USING ERRCODE = '08006';
    END IF;
    WHILE queen_shards.dblink_is_busy(name) = 1 LOOP
        rounds := rounds + 1;
        PERFORM pg_sleep(CASE WHEN rounds < 3 THEN 0.001 ELSE 0.01 END);
        IF rounds % 100 = 0 THEN
            PERFORM queen_shards.refuse_if_silent(shard);
        END IF;
    END LOOP;
    result := (SELECT r.result FROM queen_shards.dblink_get_result(name) r(result text));
    -- dblink expects a last call, which returns no result.
    PERFORM FROM queen_shards.dblink_get_result(name) r(result text);
    RETURN result;
END
$$;

-- Calls a procedure on a shard, and returns its result.
CREATE FUNCTION queen_shards.call(shard int, statement text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    name  constant text := 'wait_' || shard;
    state text := '08001';
BEGIN
    PERFORM queen_shards.refuse_if_silent(shard);
    IF name <> ALL (coalesce(queen_shards.dblink_get_connections(), '{}')) THEN
        PERFORM queen_shards.connect(name, shard);
    END IF;
    -- NULL resets a setting.
    PERFORM queen_shards.ask(name, shard, format(
        $set$SELECT set_config('queen.tenant', %L, false) || set_config('default_transaction_read_only', %L, false)$set$,
        queen.current_tenant(), nullif((queen_shards.settings())[6], 'false')));
    state := '08006';
    RETURN queen_shards.ask(name, shard, statement);
EXCEPTION
    WHEN connection_exception OR admin_shutdown OR crash_shutdown OR cannot_connect_now THEN
        PERFORM queen_shards.disconnect(name), queen_shards.require(ARRAY[shard], '{}', state);
    WHEN query_canceled OR OTHERS THEN
        IF SQLSTATE = '57014' AND name = ANY (queen_shards.dblink_get_connections()) AND queen_shards.last_probe(shard) > 0 THEN
            PERFORM queen_shards.dblink_cancel_query(name);
        END IF;
        -- The connection has an unread result.
        PERFORM queen_shards.disconnect(name);
        RAISE;
END
$$;

-- Calls a procedure of queen on all shards, and merges the results. The key missingShards lists those where it has not run.
CREATE FUNCTION queen_shards.call_all(procedure text, VARIADIC arguments text[]) RETURNS jsonb LANGUAGE plpgsql AS $$
DECLARE
    statement constant text := format('CALL queen.%I(%s)', procedure, (SELECT string_agg(quote_nullable(a), ', ') FROM unnest(arguments) a));
    shard     int;
    results   json[] := '{}';
BEGIN
    FOREACH shard IN ARRAY queen_shards.all_shards() LOOP
        BEGIN
            results := results || queen_shards.call(shard, statement)::json;
        EXCEPTION WHEN connection_exception THEN
            PERFORM queen_shards.warn_of_missing(shard);
            results := results || json_build_object('missingShards', ARRAY[shard]);
        END;
    END LOOP;
    RETURN queen_shards.merge(results);
END
$$;

CREATE FUNCTION queen_shards.wait(queue text, consumer_group text, timeout_ms int) RETURNS boolean LANGUAGE sql AS $$
    SELECT queen_shards.call(queen_shards.of_queue($1), format('CALL queen.wait(%L, %L, %s)', $1, $2, $3))::boolean
$$;

CREATE FUNCTION queen_shards.wait_job(queue text, message_id uuid, timeout_ms int, consumer_group text) RETURNS text LANGUAGE sql AS $$
    SELECT queen_shards.call(queen_shards.of_queue($1), format('CALL queen.wait_job(%L, %L, %L, %L)', $1, $2, $3, $4))
$$;

-- With queues on several shards, asks each of them ten times a second. The queues of a shard that cannot be reached may have
-- messages, so they are in the result, but they do not end the wait. Fails if no shard can be reached.
CREATE FUNCTION queen_shards.wait_any(queues text[], consumer_group text, timeout_ms int) RETURNS text[] LANGUAGE plpgsql AS $$
DECLARE
    owners   constant int[] := ARRAY(SELECT queen_shards.of_queue(q) FROM unnest(queues) q);
    shards   constant int[] := ARRAY(SELECT DISTINCT unnest(owners));
    deadline constant timestamptz := clock_timestamp() + make_interval(secs => timeout_ms / 1000.0);
    rounds   int := 0;
    lost     int[] := '{}';
    ready    text[] := '{}';
    shard    int;
BEGIN
    -- A shard reports an invalid timeout.
    IF cardinality(shards) < 2 OR (timeout_ms >= 0) IS NOT TRUE THEN
        RETURN queen_shards.call(coalesce(shards[1], 0), format('CALL queen.wait_any(%L, %L, %L)', $1, $2, $3))::text[];
    END IF;
    LOOP
        FOREACH shard IN ARRAY queen_shards.missing(shards, lost) LOOP
            BEGIN
                ready := ready || queen_shards.call(shard, format('CALL queen.wait_any(%L, %L, 0)',
                    ARRAY(SELECT u.queue FROM unnest(queues, owners) u(queue, owner) WHERE u.owner = shard), $2))::text[];
            EXCEPTION WHEN connection_exception THEN
                lost := lost || shard;
            END;
        END LOOP;
        IF shards <@ lost THEN
            PERFORM queen_shards.require(shards, '{}');
        END IF;
        EXIT WHEN ready <> '{}' OR clock_timestamp() >= deadline;
        PERFORM pg_sleep_until(least(deadline, clock_timestamp() + '0.1 s'));
        rounds := rounds + 1;
        IF rounds % 10 = 0 THEN
            lost := '{}';
        END IF;
    END LOOP;
    RETURN ARRAY(SELECT u.queue FROM unnest(queues, owners) WITH ORDINALITY u(queue, owner, n)
                  WHERE u.queue = ANY (ready) OR u.owner = ANY (lost) ORDER BY u.n);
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
                    PERFORM queen_shards.refuse_if_silent(shard), queen_shards.connect(name, shard);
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
                PERFORM queen_shards.disconnect(name);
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

-- How a router runs each public function of queen. set_router fails if a function is missing here. The rows come from the field
-- "Router:" in the functions' headers, whose parts are the columns kind, shards and detail. SHARD and SHARDS are expressions, in
-- which {name} is an argument of the function.
--
-- For functions:
--   one; SHARD                    Runs on one shard.
--   all; SHARDS[; ORDER]          A list: runs on several shards, and merges their rows in this order. Shards that cannot be reached
--                                 are left out with a warning, so a function that changes something, or that looks for one object,
--                                 needs another kind.
--   complete; SHARDS[; ORDER]     As all, but fails if one of the shards cannot be reached.
--   repeatable; SHARDS[; ORDER]   As complete, but does its work on the other shards before it fails. A shard may get the call twice.
--                                 A worker's report without queues goes to shard 0, which also refuses a NULL.
--   any; shard                    Runs on one shard after the other, until a shard has messages.
--   items; KEY; CALL              Sends each item of a JSON array to its shard. KEY has the queue or the partition id of an item, and
--                                 CALL runs on the shard, for its {part} of the array.
--   local                         Runs in the router.
-- For procedures:
--   own                           Runs the function of the same name in this extension.
--   each                          Runs on all shards.
-- For both:
--   refused; REASON               Fails with 0A000. The reason is for readers of the source.
CREATE VIEW queen_shards.rule AS
SELECT r.name, r.kind, r.shards, r.detail
  FROM (VALUES
    ('ack', 'one', 'queen_shards.of_partition({partition_id}::text)', NULL),
    ('ack_batch', 'items', 'partitionId', '(SELECT json_agg(r)::text FROM queen.ack_batch({part}::json, $4) r)'),
    ('ack_batch_json', 'items', 'partitionId', 'queen.ack_batch_json({part}, $4)'),
    ('ack_lease', 'one', 'queen_shards.of_lease({lease_id})', NULL),
    ('ack_leases', 'refused', NULL, NULL),
    ('ack_many_json', 'items', 'acknowledgments', 'queen.ack_many_json({part})'),
    ('ack_with_result', 'one', 'queen_shards.of_lease({lease_id})', NULL),
    ('actor', 'local', NULL, NULL),
    ('backlog', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('begin_once', 'refused', NULL, NULL),
    ('blocking_transactions', 'all', 'queen_shards.all_shards()', NULL),
    ('cancel', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('cancel_flow', 'one', '(queen_shards.locate(''find_flows'', ARRAY[{flow_id}]))[1]', NULL),
    ('cancel_jobs', 'one', 'queen_shards.of_selection(NULL, coalesce({filter}, ''{}''))', NULL),
    ('cancel_timer', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('checkup', 'refused', NULL, NULL),
    ('compatibility', 'one', 'queen_shards.first_answering()', NULL),
    ('configure', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('configure_flow', 'refused', NULL, NULL),
    ('configure_group', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('configure_json', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('count_blocked_keys', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('count_jobs', 'one', 'queen_shards.of_selection(NULL, coalesce({filter}, ''{}''))', NULL),
    ('current_tenant', 'local', NULL, NULL),
    ('declare_events', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('declare_jobs', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('decode_segment', 'local', NULL, NULL),
    ('defaults', 'one', 'CASE WHEN {queue} IS NULL THEN queen_shards.first_answering() ELSE queen_shards.of_queue({queue}) END', NULL),
    ('delete_traces', 'complete', 'queen_shards.all_shards()', NULL),
    ('depth', 'local', NULL, NULL),
    ('depths', 'all', 'queen_shards.all_shards()', NULL),
    ('depths_with_keys', 'all', 'queen_shards.all_shards()', NULL),
    ('disk_space', 'all', 'queen_shards.all_shards()', NULL),
    ('dlq', 'all', 'queen_shards.of_list({queue}, ARRAY[{partition_id}], {ids})', 'failed_at DESC, id DESC'),
    ('dlq_ancestry', 'all', 'queen_shards.all_shards()', NULL),
    ('dlq_approve', 'one', 'queen_shards.of_plan({plan_id})', NULL),
    ('dlq_approve_discard', 'one', '(queen_shards.locate(''find_requests'', ARRAY[{request_id}]))[1]', NULL),
    ('dlq_cancel_plan', 'one', 'queen_shards.of_plan({plan_id})', NULL),
    ('dlq_count', 'all', 'queen_shards.of_queue_or_all({queue})', NULL),
    ('dlq_delete', 'one', 'queen_shards.of_partition({partition_id}::text)', NULL),
    ('dlq_delete_row', 'one', 'queen_shards.of_dead_letters(ARRAY[{dlq_id}])', NULL),
    ('dlq_discard', 'one', 'queen_shards.of_selection({ids}, {filter})', NULL),
    ('dlq_effect', 'one', 'queen_shards.of_selection({ids}, {filter})', NULL),
    ('dlq_events', 'all', 'queen_shards.of_events({queue}, coalesce({plan_id}, {dlq_id}), {after_seq} > 0 OR {before_seq} IS NOT NULL)', NULL),
    ('dlq_export', 'complete', 'queen_shards.of_queue_or_all({queue})', NULL),
    ('dlq_export_v2', 'refused', NULL, NULL),
    ('dlq_failures', 'all', 'queen_shards.of_queue_or_all({queue})', NULL),
    ('dlq_failures_v2', 'refused', NULL, NULL),
    ('dlq_list', 'all', 'queen_shards.of_queue_or_all({queue})', 'failed_at DESC, id DESC'),
    ('dlq_list_json', 'all', 'queen_shards.of_queue_or_all({queue})', NULL),
    ('dlq_list_v2', 'refused', NULL, NULL),
    ('dlq_matches', 'local', NULL, NULL),
    ('dlq_move_all', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('dlq_move_v1', 'one', 'queen_shards.of_dead_letters(ARRAY[{dlq_id}])', NULL),
    ('dlq_note', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('dlq_pause_plan', 'one', 'queen_shards.of_plan({plan_id})', NULL),
    ('dlq_plan', 'one', 'queen_shards.of_selection({ids}, {filter})', NULL),
    ('dlq_plan_for', 'one', 'queen_shards.of_selection({ids}, {filter})', NULL),
    ('dlq_plan_records', 'one', 'queen_shards.of_plan({plan_id})', NULL),
    ('dlq_plan_repair', 'one', 'queen_shards.of_plan({plan_id})', NULL),
    ('dlq_plan_status', 'one', 'queen_shards.of_plan({plan_id})', NULL),
    ('dlq_purge', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('dlq_record_json', 'one', 'queen_shards.of_dead_letters(ARRAY[{dlq_id}])', NULL),
    ('dlq_record_reveal', 'one', 'queen_shards.of_dead_letters({ids})', NULL),
    ('dlq_reject_discard', 'one', '(queen_shards.locate(''find_requests'', ARRAY[{request_id}]))[1]', NULL),
    ('dlq_repair', 'one', 'queen_shards.of_dead_letters(ARRAY[{dlq_id}])', NULL),
    ('dlq_request_discard', 'one', 'queen_shards.of_selection({ids}, {filter})', NULL),
    ('dlq_resume_plan', 'one', 'queen_shards.of_plan({plan_id})', NULL),
    ('dlq_run', 'one', 'queen_shards.of_plan({plan_id})', NULL),
    ('dlq_selected', 'one', 'queen_shards.of_selection({ids}, {filter})', NULL),
    ('dlq_send_repair', 'one', 'queen_shards.of_plan({plan_id})', NULL),
    ('dlq_stats', 'all', 'queen_shards.of_queue_or_all({queue})', NULL),
    ('dlq_widen', 'one', 'queen_shards.of_plan({plan_id})', NULL),
    ('drop_consumer_group', 'complete', 'queen_shards.of_queue_or_all({queue})', NULL),
    ('drop_queue', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('due_json', 'items', 'queue', 'queen.due_json({part})'),
    ('erase', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('fail_jobs', 'one', 'queen_shards.of_selection(NULL, coalesce({filter}, ''{}''))', NULL),
    ('fail_once', 'refused', NULL, NULL),
    ('find_jobs', 'all', 'queen_shards.all_shards()', NULL),
    ('find_messages', 'all', 'queen_shards.of_queue_or_all({queue})', NULL),
    ('find_names', 'all', 'queen_shards.all_shards()', NULL),
    ('finish_once', 'refused', NULL, NULL),
    ('flow_members', 'one', '(queen_shards.locate(''find_flows'', ARRAY[{flow_id}]))[1]', NULL),
    ('flow_state', 'one', '(queen_shards.locate(''find_flows'', ARRAY[{id}]))[1]', NULL),
    ('flush', 'refused', NULL, NULL),
    ('grant', 'refused', NULL, NULL),
    ('group_lag', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('has_handler', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('has_privilege', 'refused', NULL, NULL),
    ('has_work', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('help', 'local', NULL, NULL),
    ('history', 'all', 'queen_shards.of_queue_or_all({queue})', NULL),
    ('job', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('job_counts', 'all', 'queen_shards.of_queue_or_all({queue})', NULL),
    ('job_json', 'local', NULL, NULL),
    ('job_result', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('job_setup', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('job_state', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('jobs', 'all', 'queen_shards.of_queue_or_all({queue})', 'page_cursor COLLATE "C"'),
    ('keep_rate', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('keep_schedule', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('key_history', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('key_problems', 'all', 'queen_shards.all_shards()', NULL),
    ('limit_to', 'refused', NULL, NULL),
    ('list_jobs', 'one', 'queen_shards.of_selection(NULL, coalesce({filter}, ''{}''))', NULL),
    ('maintain', 'complete', 'queen_shards.all_shards()', NULL),
    ('message', 'one', 'queen_shards.of_partition({partition_id}::text)', NULL),
    ('message_endings', 'one', 'queen_shards.of_partition({partition_id}::text)', NULL),
    ('message_groups', 'one', 'queen_shards.of_partition({partition_id}::text)', NULL),
    ('message_life', 'one', 'queen_shards.of_partition({partition_id}::text)', NULL),
    ('message_outcomes', 'one', 'queen_shards.of_partition({partition_id}::text)', NULL),
    ('messages', 'all', 'queen_shards.of_list({queue}, {partition_ids}, NULL)', 'page_cursor COLLATE "C" DESC'),
    ('messages_at', 'complete', 'ARRAY(SELECT DISTINCT queen_shards.of_partition(id::text) FROM unnest({partition_ids}) id)', NULL),
    ('nack', 'one', 'queen_shards.of_lease({lease_id})', NULL),
    ('next', 'refused', NULL, NULL),
    ('offset_before', 'local', NULL, NULL),
    ('oldest_transaction', 'all', 'queen_shards.all_shards()', NULL),
    ('open_flow', 'refused', NULL, NULL),
    ('original_message', 'one', 'queen_shards.of_partition({partition_id}::text)', NULL),
    ('partition_list', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('pause_group', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('payload_filter', 'local', NULL, NULL),
    ('pop', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('pop_each', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('pop_events', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('pop_jobs', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('pop_json', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('pop_matching', 'any', 'shard', NULL),
    ('pop_matching_json', 'any', 'shard', NULL),
    ('problems', 'local', NULL, NULL),
    ('process_once', 'refused', NULL, NULL),
    ('push', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('push_batch', 'items', 'queue', '(SELECT json_agg(r)::text FROM queen.push_batch({part}::json) r)'),
    ('push_batch_json', 'items', 'queue', 'queen.push_batch_json({part})'),
    ('push_items', 'items', 'queue', '(SELECT json_agg(r)::text FROM queen.push_items({part}) r)'),
    ('push_many', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('push_to_flow', 'refused', NULL, NULL),
    ('queue_status', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('rate', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('read', 'one', 'queen_shards.of_partition({partition_id}::text)', NULL),
    ('record_counts', 'repeatable', 'queen_shards.all_shards()', NULL),
    ('record_reveal', 'one', 'queen_shards.of_partition({partition_id}::text)', NULL),
    ('record_trace', 'one', 'queen_shards.of_partition({partition_id}::text)', NULL),
    ('refuse_job', 'one', 'queen_shards.of_lease({lease_id})', NULL),
    ('release', 'one', 'queen_shards.of_lease({lease_id})', NULL),
    ('renew_lease', 'one', 'queen_shards.of_lease({lease_id})', NULL),
    ('renew_lease_json', 'one', 'queen_shards.of_lease({lease_id})', NULL),
    ('renew_leases', 'repeatable', 'ARRAY(SELECT DISTINCT queen_shards.of_lease(id) FROM unnest({lease_ids}) id)', NULL),
    ('report_worker', 'repeatable', 'coalesce(nullif(ARRAY(SELECT DISTINCT queen_shards.of_queue(q) FROM unnest({queues}) q), ''{}''), ''{0}'')', NULL),
    ('require_grant', 'refused', NULL, NULL),
    ('resume_group', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('revoke', 'refused', NULL, NULL),
    ('run_jobs_now', 'one', 'queen_shards.of_selection(NULL, coalesce({filter}, ''{}''))', NULL),
    ('run_maintenance', 'each', NULL, NULL),
    ('run_now', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('run_replays', 'each', NULL, NULL),
    ('run_schedule', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('run_state', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('run_timers', 'each', NULL, NULL),
    ('schedule', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('seal_flow', 'refused', NULL, NULL),
    ('search_messages', 'all', 'queen_shards.of_queue_or_all({queue})', NULL),
    ('seek', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('seek_preview', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('set_actor_name', 'one', '0', NULL),
    ('set_compatibility', 'refused', NULL, NULL),
    ('set_progress', 'one', 'queen_shards.of_lease({lease_id})', NULL),
    ('set_subscription', 'complete', 'queen_shards.all_shards()', NULL),
    ('shorten_texts', 'local', NULL, NULL),
    ('stalls', 'all', 'queen_shards.all_shards()', NULL),
    ('status', 'all', 'queen_shards.all_shards()', NULL),
    ('tail_messages', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('timer', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('timers_json', 'one', 'queen_shards.of_operations({operations}::text)', NULL),
    ('trace_names', 'all', 'queen_shards.all_shards()', NULL),
    ('traces', 'one', 'queen_shards.of_partition({partition_id}::text)', NULL),
    ('traces_by_name', 'all', 'queen_shards.all_shards()', 'created_at DESC, id DESC'),
    ('transaction', 'one', 'queen_shards.of_operations({operations}::text)', NULL),
    ('transaction_json', 'one', 'queen_shards.of_operations({operations}::text)', NULL),
    ('unschedule', 'one', 'queen_shards.of_queue({queue})', NULL),
    ('use_defaults', 'refused', NULL, NULL),
    ('verify', 'complete', 'queen_shards.of_queue_or_all({queue})', NULL),
    ('wait', 'own', NULL, NULL),
    ('wait_any', 'own', NULL, NULL),
    ('wait_changes', 'own', NULL, NULL),
    ('wait_job', 'own', NULL, NULL),
    -- This extension adds these to the schema queen.
    ('check_shards', 'local', NULL, NULL),
    ('place', 'local', NULL, NULL)) r(name, kind, shards, detail);

------------------------------------------------------------------------------------------------------------------------
-- Routers: lists that need more than sorting the rows of all shards
------------------------------------------------------------------------------------------------------------------------

-- The body of the router's function, if set_router cannot derive it. `numbers` are the shards to call, and {source} is the call
-- with the caller's arguments, under the alias f.
CREATE VIEW queen_shards.merger(name, body) AS VALUES
    ('dlq_list_json', $$
    IF cardinality(numbers) = 1 THEN
        RETURN (SELECT f FROM {source});
    END IF;
    RETURN queen_shards.merge_dead_letters(numbers, $1, $2, $3, $4, $5, $6, $7, $8, $9, coalesce($10, 100), $11, $12);$$),

    -- The totals come from the first page, because a shard may have no row on this one.
    ('dlq_failures', $$
    IF cardinality(numbers) > 1 THEN
        answers[1] := (SELECT jsonb_build_object('total_failures', sum(t.total_failures), 'total_messages', sum(t.total_messages))
                         FROM queen_shards.dlq_failures(numbers, queen_shards.settings(), $1, $2, $3, $4, $5, $6, $7, $8, NULL, 1) t);
    END IF;
    RETURN QUERY SELECT r.* FROM {source} CROSS JOIN jsonb_populate_record(f, coalesce(answers[1], '{}')::jsonb) r
                  ORDER BY split_part(f.page_cursor, '-', 1)::bigint DESC, right(f.page_cursor, 36)::uuid DESC LIMIT $10;$$),

    ('dlq_events', $$
    RETURN QUERY SELECT f.* FROM {source} CROSS JOIN (SELECT CASE WHEN $6 THEN -1 ELSE 1 END) d(direction)
                  ORDER BY CASE WHEN cardinality(numbers) > 1 THEN d.direction * extract(epoch FROM f.at) END, d.direction * f.seq
                  LIMIT coalesce($5, 100);$$),

    -- Several shards can have a name, so the counts need all names. The shards refuse negative arguments.
    ('trace_names', $$
    RETURN QUERY SELECT f.trace_name, sum(f.trace_count)::bigint, sum(f.message_count)::bigint, max(f.last_seen_at), count(*) OVER ()
                   FROM queen_shards.trace_names(numbers, queen_shards.settings(), CASE WHEN $1 < 0 THEN $1 ELSE 2147483647 END, least($2, 0), $3) f
                  GROUP BY f.trace_name ORDER BY max(f.last_seen_at) DESC, f.trace_name COLLATE "C"
                  LIMIT abs(coalesce($1, 50)) OFFSET abs($2);$$),

    ('find_messages', $$
    SELECT (queen_shards.concat(f.partition_ids))[:coalesce($3, 20)], (queen_shards.concat(f.offsets))[:coalesce($3, 20)],
           bool_and(f.complete) AND sum(cardinality(f.offsets)) <= coalesce($3, 20) AND queen_shards.of_queue_or_all($2) <@ numbers
      INTO partition_ids, offsets, complete FROM {source};$$),

    ('status', $$
    RETURN (SELECT queen_shards.merge_status(array_agg(f::text), numbers, $1) FROM {source});$$);

-- Returns a page of queen.dlq_list_json. Sorts the keys, and then fetches each dead letter as text, because PostgreSQL's
-- functions for JSON refuse some payloads.
CREATE FUNCTION queen_shards.merge_dead_letters(
    shards int[], queue text, consumer_group text, failure_class text, error_code text, fingerprint text, status text,
    "from" timestamptz, "to" timestamptz, after text, max_rows int, redacted boolean, payload_chars int
) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    max_bytes constant int := 16 << 20;
    settings  constant text[] := queen_shards.settings();
    key       record;
    letter    text;
    letters   text[] := '{}';
    bytes     bigint := 0;
    last      text;
BEGIN
    FOR key IN SELECT k.* FROM queen_shards.dead_letter_keys($1, settings, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11) k
                ORDER BY k.failed_at DESC, k.id DESC LIMIT abs(max_rows)
    LOOP
        -- NULL if it was deleted meanwhile.
        letter := (SELECT f FROM queen_shards.dlq_record_json(key.shard, settings, key.id, redacted, payload_chars) f);
        bytes := bytes + coalesce(octet_length(letter), 0) + 1;
        EXIT WHEN bytes > max_bytes AND last IS NOT NULL;
        letters := array_append(letters, letter);
        last := key.page_cursor;
    END LOOP;
    RETURN format('{"records":[%s],"next":%s}', array_to_string(letters, ','),
                  coalesce(CASE WHEN cardinality(letters) = max_rows OR key.page_cursor <> last THEN to_json(last) END, 'null'));
END
$$;

-- Merges the results of queen.status from the shards `reached`, adds a problem for each other shard, and sorts as one shard would.
CREATE FUNCTION queen_shards.merge_status(results text[], reached int[], max_groups int) RETURNS json LANGUAGE sql STABLE AS $$
    WITH merged(status) AS MATERIALIZED (
        SELECT queen_shards.merge_texts(results || ARRAY(
            SELECT json_build_object('attention', json_build_array(json_build_object(
                       'kind', 'shard_unreachable', 'severity', 'critical', 'harm', NULL, 'shard', s,
                       'text', format('Shard %s cannot be reached. Calls for its queues fail, and lists and totals leave them out.', s))))::text
              FROM unnest(queen_shards.missing(queen_shards.all_shards(), reached)) s)))
    SELECT json_object_agg(e.key, CASE e.key
               WHEN 'attention' THEN (
                   SELECT coalesce(json_agg(a.item ORDER BY array_position('{critical, warning, info}', a.item ->> 'severity'),
                                                            (a.item ->> 'harm')::numeric DESC, a.n), '[]')
                     FROM json_array_elements(e.value) WITH ORDINALITY a(item, n))
               WHEN 'groups' THEN to_json(ARRAY(
                   SELECT g.item FROM json_array_elements(e.value) WITH ORDINALITY g(item, n)
                    ORDER BY (g.item ->> 'paused')::boolean DESC, (g.item ->> 'dueSeconds')::numeric DESC NULLS LAST, g.n
                    LIMIT max_groups))
               WHEN 'more' THEN to_json((e.value #>> '{}')::int + greatest(json_array_length(m.status -> 'groups') - max_groups, 0))
               ELSE e.value END ORDER BY e.place)
      FROM merged m CROSS JOIN json_each(m.status) WITH ORDINALITY e(key, value, place)
$$;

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

------------------------------------------------------------------------------------------------------------------------
-- Routers: for operators
------------------------------------------------------------------------------------------------------------------------

-- queen.place: chooses the shard of a queue that does not exist yet. Without this call, the shard follows from the queue's name.
CREATE FUNCTION queen.place(queue text, shard int) RETURNS void LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET queen_shards.queue = '' SET queen_shards.timer_key = '' AS $$
DECLARE
    tenant constant uuid := queen.current_tenant();
BEGIN
    -- The queue could exist on a shard that cannot be reached, and its messages would be hidden.
    IF queen_shards.answering(queen_shards.all_shards()) <> queen_shards.all_shards() THEN
        RAISE EXCEPTION 'a queue can only be placed while all shards can be reached' USING ERRCODE = '08001',
              HINT = 'The view queen.shards lists the shards.';
    END IF;
    PERFORM queen_shards.read_placement();
    PERFORM set_config('queen_shards.queue', $1, true);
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
    PERFORM queen_shards.add_placements(queen_shards.all_shards(), ARRAY[tenant], ARRAY[$1], ARRAY[shard]);
    PERFORM queen_shards.read_placement();
END
$$;
COMMENT ON FUNCTION queen.place(text, int) IS
'Chooses the shard of a queue that does not exist yet. Only for routers, see docs/guides/shards.md.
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
        EXCEPTION WHEN connection_exception OR internal_error OR admin_shutdown OR crash_shutdown OR cannot_connect_now THEN
            SELECT false INTO reachable, queues, bytes, standby_lag, version;
        END;
        RETURN NEXT;
    END LOOP;
END
$$;

CREATE VIEW queen.shards AS SELECT * FROM queen_shards.list();
COMMENT ON VIEW queen.shards IS 'The shards of a router, with the number of the current tenant''s queues. standby_lag is NULL if a shard has no standby.';
GRANT SELECT ON queen.shards TO queen_viewer, queen_sidecar;

CREATE FUNCTION queen.check_shards(OUT shard int, OUT reachable boolean) RETURNS SETOF record LANGUAGE sql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp AS $$
    SELECT n, queen_shards.probe(n, is_check => true) FROM queen_shards.setup s, generate_series(0, s.shards - 1) n WHERE s.this IS NULL
$$;
COMMENT ON FUNCTION queen.check_shards() IS
'Connects to each shard, and ends the sessions that wait for a silent one. Only for routers, see docs/guides/shards.md.
Example: SELECT shard FROM queen.check_shards() WHERE NOT reachable;';
REVOKE ALL ON FUNCTION queen.check_shards() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.check_shards() TO queen_viewer, queen_sidecar;
