-- Tells what dead letters mean for the business, with the functions that the queue option deadLetterEffect names.
--
-- It passes the dead letters of each queue to that queue's function, which has the form `shop.effect(messages jsonb)
-- RETURNS TABLE (label text, value text)`. messages is an array of {"id", "queue", "partition", "consumerGroup",
-- "transactionId", "error", "failedAt", "payload"}. The payload is null if jsonb cannot represent it, and redacted if
-- the caller may not see it. The function must be SECURITY DEFINER, so that it runs with the rights of its owner and
-- not with those of the caller. It cannot write.
--
-- Arguments:
--   ids     The dead letters with these ids, as in queen.dlq_plan.
--   filter  The pending dead letters that match this filter, as in queen.dlq_plan.
-- Result: At most 10 rows of each function, which gets at most 10000 dead letters. No rows if no queue has the option.
-- Errors: 42883 (the function does not exist); 42501 (it is not SECURITY DEFINER, or the caller may not call it); those of
--         queen.dlq_plan for ids and filter; errors of the function itself.
-- Example: SELECT * FROM queen.dlq_effect(filter => '{"queue": "orders"}');
-- Tables: queen.dead_letter_record, queen.queue (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.dlq_effect(ids uuid[] DEFAULT NULL, filter jsonb DEFAULT NULL)
    RETURNS TABLE (label text, value text)
    LANGUAGE plpgsql VOLATILE ROWS 10
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    effect   record;
    function regprocedure;
BEGIN
    -- Select no dead letters if no queue has the option.
    IF NOT EXISTS (SELECT FROM queen.queues q WHERE q.options ->> 'deadLetterEffect' <> '') THEN
        RETURN;
    END IF;
    FOR effect IN
        SELECT q.options ->> 'deadLetterEffect' AS name,
               jsonb_agg(jsonb_build_object(
                   'id', d.id, 'queue', d.queue, 'partition', d.partition, 'consumerGroup', d.consumer_group,
                   'transactionId', d.transaction_id, 'error', d.error, 'failedAt', d.failed_at, 'payload', d.payload)) AS messages
          FROM queen.dlq(ids => queen.dlq_selected(dlq_effect.ids, dlq_effect.filter, 10000), max_rows => 10000,
                         max_payload_bytes => 33554432) d
          JOIN queen.queues q ON q.queue = d.queue
         WHERE q.options ->> 'deadLetterEffect' <> ''
         GROUP BY 1
         ORDER BY 1
    LOOP
        function := to_regprocedure(effect.name || '(jsonb)');
        IF function IS NULL THEN
            RAISE EXCEPTION 'the function %(jsonb) of the option deadLetterEffect does not exist', effect.name
                  USING ERRCODE = '42883';
        END IF;
        IF NOT (SELECT p.prosecdef FROM pg_proc p WHERE p.oid = function) THEN
            RAISE EXCEPTION 'the function % of the option deadLetterEffect must be SECURITY DEFINER', function
                  USING ERRCODE = '42501', HINT = format('ALTER FUNCTION %s SECURITY DEFINER', function);
        END IF;
        -- The handler makes this block a subtransaction, at whose end PostgreSQL restores the caller's right to write.
        -- A SET clause of the function would be simpler, but PostgreSQL 16 and later refuse it for this setting.
        BEGIN
            SET LOCAL transaction_read_only = on;
            RETURN QUERY EXECUTE format('SELECT e.label::text, e.value::text FROM %s($1) e (label, value) LIMIT 10', function::oid::regproc)
                   USING effect.messages;
        EXCEPTION WHEN OTHERS THEN
            RAISE;
        END;
    END LOOP;
END
$$;

REVOKE ALL ON FUNCTION queen.dlq_effect(uuid[], jsonb) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_effect(uuid[], jsonb) TO queen_operator, queen_sidecar;
