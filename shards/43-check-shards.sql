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
