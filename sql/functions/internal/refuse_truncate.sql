-- Part of the extension's tables: refuses TRUNCATE, because consumer groups would skip new messages afterwards.
--
-- After a TRUNCATE, the offsets of new messages would start at 0 again. Consumer groups would skip the new messages,
-- because the cursors (positions) of the groups are already at higher offsets.
--
-- Errors: The function always raises 0A000.
-- Example: TRUNCATE queen.segment;  -- is refused
-- Tables: None.
-- Locks: None.
CREATE FUNCTION queen.refuse_truncate()
    RETURNS trigger
    LANGUAGE plpgsql
    SET search_path = pg_catalog, pg_temp
    AS $$
BEGIN
    RAISE EXCEPTION 'table queen.% cannot be truncated', TG_TABLE_NAME
          USING ERRCODE = 'feature_not_supported',
                DETAIL = 'Consumer groups would skip new messages, because offsets would start at 0 again.',
                HINT = 'Use queen.drop_queue(queue) to delete a queue, or the queue option retentionSeconds to delete old messages.';
END
$$;

REVOKE ALL ON FUNCTION queen.refuse_truncate() FROM PUBLIC;

-- The audit log, queen.dlq_event, has its own trigger (dlq_event_refuse.sql).
DO $$
DECLARE t pg_catalog.regclass;
BEGIN
  FOR t IN SELECT c.oid FROM pg_catalog.pg_class c
            WHERE c.relnamespace OPERATOR(pg_catalog.=) 'queen'::pg_catalog.regnamespace
              AND c.relkind OPERATOR(pg_catalog.=) 'r' AND c.relname OPERATOR(pg_catalog.<>) 'dlq_event'
  LOOP
    EXECUTE pg_catalog.format('CREATE OR REPLACE TRIGGER refuse_truncate BEFORE TRUNCATE ON %s '
                              'FOR EACH STATEMENT EXECUTE FUNCTION queen.refuse_truncate()', t);
  END LOOP;
END $$;
