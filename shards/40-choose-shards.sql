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
