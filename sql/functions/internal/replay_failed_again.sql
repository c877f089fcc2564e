-- Part of queen.dead_letter_record: records in replay plans that a replayed message has failed again. Only a trigger calls it.
--
-- If a replayed message fails again, its new dead letter shows the failure. Before the dead letter of a replayed
-- message is deleted or moved, the function stores the failure in the replay plans that have replayed the message.
-- Without this, a plan could treat its canary as successful after a cleanup. The function finds the replay plans in the
-- audit log.
--
-- Example: SELECT failed_again FROM queen.replay_item;
-- Tables: queen.dlq_event (read), queen.replay_item (updated).
-- Locks: The items of the plans, until the transaction ends.
CREATE FUNCTION queen.replay_failed_again()
    RETURNS trigger
    LANGUAGE plpgsql
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    AS $$
BEGIN
    -- Search only for messages that were replayed, because most dead letters belong to other messages.
    UPDATE queen.replay_item i SET failed_again = true
      FROM before b
      JOIN queen.dlq_event e ON e.detail ->> 'messageId' = b.message_id::text AND e.detail ? 'messageId'
     WHERE (b.hops > 0 OR b.transaction_id LIKE 'dlq:%' OR b.transaction_id LIKE 'repair:%')
       AND i.plan_id = e.plan_id AND i.dlq_id = e.dlq_id AND i.message_id = b.message_id
       AND i.consumer_group = b.consumer_group AND NOT i.failed_again;
    RETURN NULL;
END
$$;

REVOKE ALL ON FUNCTION queen.replay_failed_again() FROM PUBLIC;

CREATE TRIGGER replay_failed_again_delete AFTER DELETE ON queen.dead_letter_record
    REFERENCING OLD TABLE AS before
    FOR EACH STATEMENT EXECUTE FUNCTION queen.replay_failed_again();
