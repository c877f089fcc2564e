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
