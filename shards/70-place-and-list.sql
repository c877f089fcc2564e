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
