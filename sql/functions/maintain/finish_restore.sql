-- queen.finish_restore: accepts the extension's tables as they are, so that background work runs again. Only for superusers.
--
-- Call it after a restore that has left out tables, or after a logical subscription was dropped. A complete restore needs
-- no call. The function moves each sequence past the stored ids, and forgets which tables were missing. Housekeeping then
-- deletes the rows that refer to missing ones.
--
-- Errors: 55000 (a table is being loaded, or belongs to a logical subscription).
-- Tables: All tables with ids of queues, partitions or groups, queen.dlq_event (read); queen.restored_table (deleted from).
-- Locks: None.
CREATE FUNCTION queen.finish_restore()
    RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 10000
    AS 'MODULE_PATHNAME', 'queen_finish_restore';

COMMENT ON FUNCTION queen.finish_restore() IS
'Lets background work run again after an incomplete restore, or after a logical subscription was dropped.
Example: SELECT queen.finish_restore();';
REVOKE ALL ON FUNCTION queen.finish_restore() FROM PUBLIC;
