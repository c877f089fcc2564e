-- Gives this database the settings that we recommend, and says what they change. Affects all tenants.
--
-- New queues then retry for about an hour, and delete messages after 7 days if every group has settled them. Existing queues
-- and explicit values stay. The page Defaults of the reference lists all settings. Dumps keep the choice.
--
-- With shards, call it on each shard. On a router, the value new of queen.default_subscription_mode counts as not set.
--
-- Arguments:
--   version  '0.7', the earlier '0.6', '0.5' or '0.4', or NULL for the original defaults.
-- Result: A line for each setting.
-- Errors: 22023 (unknown version); 42501 (the login is bound to another tenant than the default one).
-- Example: SELECT queen.use_defaults('0.7');
-- Tables: queen.compatible_release (inserted, deleted); queen.dlq_event (inserted).
-- Locks: May wait for another transaction that has called this function.
-- Read-only: no
-- Test: SELECT queen.use_defaults(NULL);
CREATE FUNCTION queen.use_defaults(version text)
    RETURNS SETOF text
    LANGUAGE c VOLATILE PARALLEL UNSAFE ROWS 20
    AS 'MODULE_PATHNAME', 'queen_use_defaults';

REVOKE ALL ON FUNCTION queen.use_defaults(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.use_defaults(text) TO queen_admin;
