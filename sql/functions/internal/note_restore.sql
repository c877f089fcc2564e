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

-- Each table that hold_reason waits for has this trigger. The condition leaves out queen's own inserts, also those during a
-- COPY into an application's table. processed_message, trace and trace_name have no trigger: consumers insert into them all
-- the time, and no background work depends on their rows.
CREATE TRIGGER note_restore BEFORE INSERT ON queen.compatible_release FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.count_history FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.cursor FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.dead_letter_record FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.delivery FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.dlq_event FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.dlq_tally FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.dlq_tally_filed FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.dropped_duplicate FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.start_offset FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.first_poll FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.missed_count FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.group_replay FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.event_type FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.early_loss FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.job_alias FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.flow_member FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.kept_outcome FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.first_wait FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.parallel_cursor FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.partition FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.queue FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.ready FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.replay_item FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.replay_plan FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.segment FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.subscription FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.timer FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.transaction_id FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.trimmed FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.version_history FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.actor_name FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.cancelled_timer FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.flow FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.job_value FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.outcome FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.schedule_run FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
CREATE TRIGGER note_restore BEFORE INSERT ON queen.watched_job FOR EACH STATEMENT
    WHEN (left(current_query(), 13) ~ '^COPY "?queen"?[.]') EXECUTE FUNCTION queen.note_restore();
