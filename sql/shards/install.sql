\echo Use "CREATE EXTENSION queen_shards" to load this file. \quit

-- Up to 0.8.0, this extension spread queues over several databases, the shards. It keeps only the objects that a
-- shard's dump names, so that the dump can be restored. Nothing reads them, and the version stays 0.9.0.

CREATE TABLE queen_shards.setup (
    shards int NOT NULL,    -- Number of shards.
    this   int              -- Number of this shard, from 0.
);

-- Queues whose shard did not follow from the hash of their name.
CREATE TABLE queen_shards.placement (
    tenant uuid,
    queue  text COLLATE "C",
    shard  int NOT NULL,
    PRIMARY KEY (tenant, queue)
);

SELECT pg_catalog.pg_extension_config_dump('queen_shards.setup', '');
SELECT pg_catalog.pg_extension_config_dump('queen_shards.placement', '');

-- A dump grants this function to queen_router. update.sql has the same definition.
CREATE FUNCTION queen_shards.add_placement(tenants uuid[], queues text[], numbers int[]) RETURNS void LANGUAGE sql AS '';
