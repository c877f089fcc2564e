-- Part of other functions: returns where a replayed message has first stood in its partition.
--
-- It follows the audit log back through the group's own replays within the partition. Another group's replay, or one from
-- elsewhere, is a new message. So is every replay in a partition that the group reads in parallel.
--
-- Arguments:
--   in_partition  Id of the partition.
--   of_group      Name of the consumer group.
--   message_id    Id of the message.
--   at_offset     Its offset.
-- Result: Id and offset of the first message. The offset is NULL if a release up to 0.4.0 has replayed that message, and
--         both it and its dead letter are deleted.
-- Example: SELECT queen.first_place(partition_id, consumer_group, message_id, at_offset) FROM queen.dead_letter_record;
-- Tables: queen.dlq_event, queen.dead_letter_record, and those of locate_message and the view stored_position (read).
-- Locks: None.
CREATE FUNCTION queen.first_place(in_partition uuid, of_group text, message_id uuid, at_offset bigint)
    RETURNS TABLE (first_id uuid, first_offset bigint)
    LANGUAGE plpgsql STABLE ROWS 1
    SET search_path = pg_catalog, pg_temp
    SET jit = off
    SET enable_seqscan = off
    AS $$
DECLARE
    is_ordered constant boolean := NOT EXISTS (
        SELECT FROM queen.stored_position w WHERE w.partition_id = in_partition AND w.consumer_group = of_group AND w.is_parallel);
    replay         queen.dlq_event;
    from_id        uuid;
    from_partition uuid;
    from_offset    bigint;
BEGIN
    first_id := message_id;
    first_offset := at_offset;
    WHILE is_ordered LOOP
        SELECT e.* INTO replay FROM queen.dlq_event e
         WHERE e.detail ? 'messageId' AND e.detail ->> 'messageId' = first_id::text
           AND e.action IN ('replay_moved', 'moved', 'repaired') AND e.consumer_group = of_group
           AND e.detail ->> 'toQueue' = e.queue AND NOT e.detail ? 'fromPartition';
        EXIT WHEN NOT FOUND;
        from_id := replay.detail ->> 'originalMessageId';
        from_offset := replay.detail ->> 'fromOffset';
        -- Releases up to 0.4.0 have not recorded fromOffset, and those up to 0.3.0 no fromPartition.
        IF from_offset IS NULL THEN
            SELECT r.partition_id, r.at_offset INTO from_partition, from_offset FROM queen.dead_letter_record r WHERE r.id = replay.dlq_id;
            IF NOT FOUND THEN
                SELECT m.partition_id, m.at_offset INTO from_partition, from_offset FROM queen.locate_message(replay.queue, from_id) m;
            END IF;
            EXIT WHEN from_partition <> in_partition;
        END IF;
        first_id := from_id;
        first_offset := from_offset;
    END LOOP;
    RETURN NEXT;
END
$$;

REVOKE ALL ON FUNCTION queen.first_place(uuid, text, uuid, bigint) FROM PUBLIC;
