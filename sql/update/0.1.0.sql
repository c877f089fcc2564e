-- The library reads this table by position, and even a dropped column keeps its position.
IF (SELECT relnatts FROM pg_class WHERE oid = 'queen.cursor'::regclass) <> 11 THEN
    RAISE EXCEPTION 'queen cannot be updated in place, because the table queen.cursor has or had other columns than queen''s: %',
          (SELECT string_agg(CASE WHEN attisdropped THEN 'a dropped one' ELSE attname END, ', ' ORDER BY attnum)
             FROM pg_attribute WHERE attrelid = 'queen.cursor'::regclass AND attnum > 11)
          USING ERRCODE = 'object_not_in_prerequisite_state',
                HINT = 'Drop them, dump the database, restore it after CREATE EXTENSION queen VERSION ''0.0.1'', and update that.';
END IF;
ALTER TABLE queen.cursor ADD hint_at timestamptz, ADD indexed_lease_id uuid;
-- These lease ids do not name their cursor, so only the index finds them.
UPDATE queen.cursor SET indexed_lease_id = lease_id WHERE lease_id IS NOT NULL;

-- The login of these events is unknown. With the final default, they would all name the person who runs the update.
ALTER TABLE queen.dlq_event ADD login text NOT NULL DEFAULT '';
ALTER TABLE queen.dlq_event ALTER login SET DEFAULT session_user;

ALTER TABLE queen.replay_plan ADD queue text COLLATE "C";
UPDATE queen.replay_plan p SET queue = (
    SELECT min(x.queue) FROM (SELECT r.queue FROM queen.replay_item i JOIN queen.dead_letter_record r ON r.id = i.dlq_id
                               WHERE i.plan_id = p.plan_id
                               UNION
                              SELECT e.queue FROM queen.dlq_event e WHERE e.plan_id = p.plan_id AND e.queue IS NOT NULL) x
    HAVING count(*) = 1);

-- CASCADE extends users' tables that were created OF these types.
ALTER TYPE queen.message ADD ATTRIBUTE failures int CASCADE, ADD ATTRIBUTE deferrals int CASCADE;
ALTER TYPE queen.ack_result ADD ATTRIBUTE settled bigint CASCADE;
ALTER TYPE queen.stored_message ADD ATTRIBUTE payload_bytes bigint CASCADE, ADD ATTRIBUTE is_redacted boolean CASCADE,
                                ADD ATTRIBUTE page_cursor text CASCADE;
ALTER TYPE queen.dlq_audit_event ADD ATTRIBUTE login text CASCADE;
-- PostgreSQL has expanded the * in the bodies of these functions when they were created.
FOR item IN SELECT p.oid::regprocedure AS signature, p.prorettype::regtype AS result FROM pg_proc p
             WHERE p.prosqlbody IS NOT NULL
               AND p.prorettype = ANY ('{queen.message, queen.ack_result, queen.stored_message, queen.dlq_audit_event}'::regtype[]) LOOP
    RAISE WARNING 'function % returns the type %, which has new columns', item.signature, item.result
          USING HINT = 'Run its CREATE OR REPLACE FUNCTION again, or it may return too few columns.';
END LOOP;
