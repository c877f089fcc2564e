-- Part of the extension's tables: records which of them a restore has loaded. A trigger function, not to be called.
--
-- pg_dump writes a COPY for each table, even for an empty one. The record commits with the table's rows, so hold_reason can
-- tell which tables are still missing. If the table has a record already, another restore has begun, and all records are
-- deleted first.
--
-- Example: SELECT name FROM queen.restored_table;
-- Tables: queen.restored_table (written, deleted from).
-- Locks: Waits for running background work, and keeps new work from starting until the transaction ends.
CREATE FUNCTION queen.note_restore()
    RETURNS trigger
    LANGUAGE c
    AS 'MODULE_PATHNAME', 'queen_note_restore';

REVOKE ALL ON FUNCTION queen.note_restore() FROM PUBLIC;

-- Each table with "Dumped: yes" in its header gets this trigger, from xtask/src/declarations/table.rs. The tables that are "not
-- awaited" have none: consumers insert into them all the time, and no background work depends on their rows.
@RESTORE_TRIGGERS@
