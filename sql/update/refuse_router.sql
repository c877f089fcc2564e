-- The updates of queen and queen_shards refuse a router of 0.8.0 or earlier, whose functions forward calls to the shards.
DO $router$
BEGIN
    -- Without that extension, any role that may create a schema could have a view of this name. Without that function,
    -- the row comes from a restored dump, and queen's functions are its own.
    IF EXISTS (SELECT FROM pg_extension WHERE extname = 'queen_shards') AND to_regproc('queen_shards.set_router') IS NOT NULL THEN
        IF EXISTS (SELECT FROM queen_shards.setup WHERE this IS NULL) THEN
            RAISE EXCEPTION 'this database is a router, and queen has no routers since 0.9.0'
                  USING ERRCODE = 'object_not_in_prerequisite_state',
                        DETAIL = 'A router stores no messages. They are all in its shards.',
                        HINT = 'Connect each client to the shard of its queues, update the shards, and stop using this database. '
                               'The upgrade steps of 0.9.0 in CHANGELOG.md show how to find the shard of a queue.';
        END IF;
    END IF;
END
$router$;
