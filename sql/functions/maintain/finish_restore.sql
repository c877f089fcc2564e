-- Lets background work run again after an incomplete restore, or after a logical subscription was dropped.
--
-- It accepts the tables as they are; a complete restore needs no call. It moves each sequence past the stored ids, and
-- forgets which tables were missing. Housekeeping then deletes the rows that refer to missing ones.
--
-- Errors: 55000 (a table is being loaded, or belongs to a logical subscription).
-- Example: SELECT queen.finish_restore();
-- Tables: All tables with ids of queues, partitions or groups, queen.dlq_event (read); queen.restored_table (deleted from).
-- Locks: None.
CREATE FUNCTION queen.finish_restore()
    RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 10000
    AS 'MODULE_PATHNAME', 'queen_finish_restore';

REVOKE ALL ON FUNCTION queen.finish_restore() FROM PUBLIC;
