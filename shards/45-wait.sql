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
