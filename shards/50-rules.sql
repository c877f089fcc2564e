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
    @RULES@,
    -- This extension adds these to the schema queen.
    ('check_shards', 'local', NULL, NULL),
    ('place', 'local', NULL, NULL)) r(name, kind, shards, detail);
