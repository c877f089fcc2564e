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
