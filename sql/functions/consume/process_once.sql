-- Returns whether a consumer processes a message for the first time. If the caller's transaction rolls back, the call does not count.
--
-- The call stores an entry that the consumer has processed the message. If the caller's transaction rolls back, the
-- entry is removed. If two transactions call the function for the same message at the same time, the second waits for
-- the first. The second call returns false if the first transaction commits, and true if the first transaction rolls
-- back. In a REPEATABLE READ or SERIALIZABLE transaction, the second call may fail with a serialization error instead,
-- and the caller must try again.
--
-- Arguments:
--   consumer        Name of the consumer. Each consumer can process each message once. The rules for queue names apply.
--   message_id      An id that stays the same when the message is delivered again. For a replayed message, whose
--                   transaction id begins with `dlq:` or `repair:`, pass its header x-causation-id. Ignore that header
--                   in other messages, where producers may use it for their own ends.
--   consumer_group  With a group, the result is true once in each group. NULL stands for all groups: such a call is
--                   false after a call of any group, and makes the calls of all groups false.
-- Result: true for the first call, false for later calls. Maintenance deletes the entry after
--         queen.processed_message_days days.
-- Errors: QN001 (invalid name); 22023 (message_id is NULL).
-- Example: SELECT queen.process_once('billing', message_id) FROM queen.pop('orders', 'billing');
-- Tables: queen.processed_message (written).
-- Locks: The entry for this consumer and message, for all groups, until the transaction ends.
-- Read-only: no
-- Router: refused; its mark must commit with the caller's work
-- Test: SELECT queen.process_once('c', :id);
CREATE FUNCTION queen.process_once(consumer text, message_id uuid, consumer_group text DEFAULT NULL)
    RETURNS boolean
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
#variable_conflict use_variable
BEGIN
    IF btrim(coalesce(consumer, '')) = '' OR length(consumer) > 255 OR consumer ~ '[[:cntrl:]]' THEN
        RAISE EXCEPTION 'the consumer name must have 1 to 255 characters, not be blank and have no control characters'
              USING ERRCODE = 'QN001';
    END IF;
    IF message_id IS NULL THEN
        RAISE EXCEPTION 'message_id must not be NULL' USING ERRCODE = '22023';
    END IF;
    IF consumer_group IS NULL THEN
        INSERT INTO queen.processed_message AS m (tenant, consumer, message_id)
        VALUES (queen.current_tenant(), consumer, message_id)
            ON CONFLICT DO NOTHING;
        RETURN FOUND;
    END IF;
    IF btrim(consumer_group) = '' OR length(consumer_group) > 255 OR consumer_group ~ '[[:cntrl:]]' THEN
        RAISE EXCEPTION 'the group name must have 1 to 255 characters, not be blank and have no control characters'
              USING ERRCODE = 'QN001';
    END IF;
    -- All groups share one row, so that calls with and without a group exclude each other at every isolation level.
    INSERT INTO queen.processed_message AS m (tenant, consumer, message_id, consumer_groups)
    VALUES (queen.current_tenant(), consumer, message_id, ARRAY[consumer_group])
        ON CONFLICT ON CONSTRAINT processed_message_pkey
        DO UPDATE SET consumer_groups = m.consumer_groups || excluded.consumer_groups, at = greatest(m.at, excluded.at)
        WHERE NOT m.consumer_groups @> excluded.consumer_groups;
    RETURN FOUND;
END
$$;

REVOKE ALL ON FUNCTION queen.process_once(text, uuid, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.process_once(text, uuid, text) TO queen_consumer, queen_sidecar;
