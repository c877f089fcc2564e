-- Marks dead letters as discarded, which means that they will not be replayed. They stay stored. Returns their number.
--
-- Lists leave them out by default. The audit log gets an entry for each, and with a filter also the entry
-- discarded_by_filter with their number. The causes are:
-- - obsolete: the business no longer needs the effect of the message.
-- - superseded: a later message had the same effect, or reversed it.
-- - test: it was sent for a test.
-- - malformed: it cannot be read, and must not be repaired.
-- - satisfied: your data shows that it has had its effect.
-- - unlawful: it must not be processed, for legal reasons.
--
-- A key that one of them has blocked goes on. A rebuild of its group skips the message, unless the cause is satisfied.
-- The call and its dry run warn if a rebuild has begun already, or if retention has deleted messages that waited in the key.
--
-- Arguments:
--   ids      The dead letters to discard. The call ignores ids of dead letters that do not exist, or are already
--            replayed or discarded.
--   cause    Why the messages are not needed.
--   note     An explanation for the audit log, which must not be blank. Up to 2000 characters always fit; see the
--            limits in docs/reference/options.md.
--   filter   Pass a filter instead of ids to discard all pending dead letters that match. The keys are the same as in
--            the filter of queen.dlq_plan. Dead letters that are approved for a replay do not match.
--   dry_run  If true, only return the number of dead letters that match, and change nothing.
-- Errors: 22023 (unknown cause, blank or too long note, both or neither of ids and filter, or invalid filter); QN025
--         (the filter matches more than 1000000 dead letters); QN010 (the filter must read an encrypted payload, and the
--         keys are invalid); QN022 (a queue has requireDiscardApproval: use queen.dlq_request_discard; a dry run still counts).
-- Example: SELECT queen.dlq_discard(cause => 'test', note => 'sent by the load test', filter => '{"queue": "orders"}', dry_run => true);
-- Tables: queen.dlq_tally (read); queen.dead_letter_record (updated); queen.dlq_event (written).
-- Locks: The dead letters, until the transaction ends.
-- Read-only: no
-- Router: one; queen_shards.of_selection({ids}, {filter})
-- Test: SELECT queen.dlq_discard('{}', 'test', 'n');
CREATE FUNCTION queen.dlq_discard(
    ids uuid[] DEFAULT NULL,
    cause text DEFAULT NULL,
    note text DEFAULT NULL,
    filter jsonb DEFAULT NULL,
    dry_run boolean DEFAULT false
)
    RETURNS bigint
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    max_records constant int := 1000000;
    me          constant uuid := queen.current_tenant();
    open_states constant text[] := CASE WHEN filter IS NULL THEN ARRAY['pending', 'approved'] ELSE ARRAY['pending'] END;
    audit_note  jsonb;
    done bigint;
    guarded text;
BEGIN
    IF (ids IS NULL) = (filter IS NULL) THEN
        RAISE EXCEPTION 'pass either ids or filter' USING ERRCODE = '22023';
    END IF;
    IF NOT coalesce(cause = ANY (ARRAY['obsolete', 'superseded', 'test', 'malformed', 'satisfied', 'unlawful']), false) THEN
        RAISE EXCEPTION 'cause must be obsolete, superseded, test, malformed, satisfied or unlawful'
              USING ERRCODE = '22023';
    END IF;
    IF btrim(coalesce(note, '')) = '' THEN
        RAISE EXCEPTION 'note must not be blank' USING ERRCODE = '22023';
    END IF;
    PERFORM queen.check_note('note', note), queen.check_note('filter', filter::text);
    -- dlq_tally has the counts for these keys, so the dry run reads no dead letters.
    IF dry_run AND (CASE WHEN jsonb_typeof(filter) = 'object'
                         THEN filter - ARRAY['queue', 'consumerGroup', 'class', 'code', 'fingerprint'] = '{}' END) THEN
        -- This call only checks the filter.
        PERFORM FROM queen.dlq_select(me, NULL, filter, 0);
        SELECT coalesce(sum(t.n), 0) INTO done FROM queen.dlq_tally t
         WHERE t.tenant = me AND t.status = 'pending'
           AND filter <@ jsonb_build_object('queue', t.queue, 'consumerGroup', t.consumer_group, 'class', t.failure_class,
                                            'code', t.error_code, 'fingerprint', t.fingerprint);
        -- Only a rebuild, or a blocking group that has lost messages, can get a warning, which needs the dead letters.
        IF done <= max_records AND NOT EXISTS (
            SELECT FROM queen.queue q JOIN queen.subscription s ON s.qid = q.qid
             WHERE q.tenant = me AND q.name = coalesce(filter ->> 'queue', q.name)
               AND (s.options::jsonb ? 'rebuildOf' OR s.options::jsonb ? 'blockOnDeadLetter'
                    AND EXISTS (SELECT FROM queen.missed_count m WHERE m.gid = s.gid AND m.cause = 'deleted_unread')))
        THEN
            PERFORM queen.check_note('note', note, done), queen.check_note('filter', filter::text, done);
            RETURN done;
        END IF;
    END IF;
    IF filter IS NOT NULL THEN
        ids := ARRAY(SELECT s.id FROM queen.dlq_select(me, NULL, filter, max_records + 1) s);
        IF cardinality(ids) > max_records THEN
            RAISE EXCEPTION 'the filter matches more than % dead letters', max_records
                  USING ERRCODE = 'QN025', HINT = 'Narrow the filter, for example with from and to.';
        END IF;
        done := cardinality(ids);
    ELSE
        done := (SELECT count(*) FROM queen.dead_letter_record r
                  WHERE r.id = ANY (ids) AND r.tenant = me AND r.status = ANY (open_states));
    END IF;
    PERFORM queen.check_note('note', note, done), queen.check_note('filter', filter::text, done);
    IF dry_run THEN
        PERFORM queen.warn_of_discard(ARRAY(SELECT r.id FROM queen.dead_letter_record r
                                             WHERE r.id = ANY (ids) AND r.tenant = me AND r.status = ANY (open_states)), cause);
        RETURN done;
    END IF;
    PERFORM FROM queen.dead_letter_record r WHERE r.id = ANY (ids) AND r.tenant = me ORDER BY r.id FOR UPDATE;
    SELECT q.name INTO guarded
      FROM (SELECT DISTINCT r.queue FROM queen.dead_letter_record r
             WHERE r.id = ANY (ids) AND r.tenant = me AND r.status = ANY (open_states)) d
      JOIN queen.queue q ON q.tenant = me AND q.name = d.queue
     WHERE q.options::json ->> 'requireDiscardApproval' = 'true';
    IF FOUND THEN
        RAISE EXCEPTION 'a second person must approve discards in queue "%", which has requireDiscardApproval', guarded
              USING ERRCODE = 'QN022', HINT = 'Ask with queen.dlq_request_discard, or with queen dlq discard --request.';
    END IF;
    audit_note := jsonb_strip_nulls(jsonb_build_object('cause', cause, 'note', note, 'filter', queen.recorded_filter(filter, ids)));
    WITH discarded AS (
        UPDATE queen.dead_letter_record r SET status = 'discarded'
         WHERE r.id = ANY (ids) AND r.tenant = me AND r.status = ANY (open_states)
        RETURNING r.id, r.queue, r.consumer_group, r.message_id),
    decision AS (
        INSERT INTO queen.dlq_event (tenant, actor, action, queue, consumer_group, detail)
        SELECT me, queen.actor(), 'discarded_by_filter',
               CASE WHEN min(d.queue) = max(d.queue) THEN min(d.queue) END,
               CASE WHEN min(d.consumer_group) = max(d.consumer_group) THEN min(d.consumer_group) END,
               audit_note || jsonb_build_object('records', count(*))
          FROM discarded d
         WHERE filter IS NOT NULL HAVING count(*) > 0),
    logged AS (
        INSERT INTO queen.dlq_event (tenant, actor, action, dlq_id, queue, consumer_group, detail)
        SELECT me, queen.actor(), 'discarded', d.id, d.queue, d.consumer_group,
               audit_note || jsonb_build_object('originalMessageId', d.message_id)
          FROM discarded d)
    SELECT count(*), array_agg(d.id) INTO done, ids FROM discarded d;
    PERFORM queen.unblock_keys(ids, cause), queen.warn_of_discard(ids, cause);
    RETURN done;
END
$$;

REVOKE ALL ON FUNCTION queen.dlq_discard(uuid[], text, text, jsonb, boolean) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_discard(uuid[], text, text, jsonb, boolean) TO queen_operator, queen_sidecar;
