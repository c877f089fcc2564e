-- Asks for a second person to discard pending dead letters of one queue, as its option requireDiscardApproval demands.
--
-- The request covers the dead letters that are selected now, and no later ones. It expires after 24 hours.
--
-- Arguments:
--   ids     The dead letters. Those that are not pending are left out.
--   cause   Why the messages are not needed, as in queen.dlq_discard.
--   note    An explanation for the second person and the audit log.
--   filter  Pass a filter instead of ids, as in queen.dlq_discard.
-- Result: {"requestId", "records", "expiresAt"}.
-- Errors: Those of queen.dlq_discard; QN027 (no pending dead letter is selected); QN025 (more than 100000 are); 22023 (they
--         are of several queues).
-- Example: SELECT queen.dlq_request_discard(ARRAY[id], 'test', 'sent by the load test') FROM queen.dlq('orders') WHERE error = 'test';
-- Tables: queen.dead_letter_record (read); queen.discard_request, queen.dlq_event (written).
-- Locks: None.
-- Read-only: no
-- Test: SELECT queen.dlq_request_discard('{}', 'test', 'n');
CREATE FUNCTION queen.dlq_request_discard(ids uuid[] DEFAULT NULL, cause text DEFAULT NULL, note text DEFAULT NULL, filter jsonb DEFAULT NULL)
    RETURNS jsonb
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    max_records constant int := 100000;
    me      constant uuid := queen.current_tenant();
    queues  text[];
    request queen.discard_request;
BEGIN
    PERFORM queen.check_size('cause', octet_length(cause));
    ids := ARRAY(SELECT s.id FROM queen.dlq_select(me, ids, filter, max_records + 1) s ORDER BY s.n);
    IF cardinality(ids) > max_records THEN
        RAISE EXCEPTION 'a request can have at most % dead letters', max_records
              USING ERRCODE = 'QN025', HINT = 'Narrow the filter, for example with from and to.';
    END IF;
    -- The dry run checks the cause and the note.
    PERFORM queen.dlq_discard(ids, cause, note, dry_run => true), queen.check_note('filter', filter::text, cardinality(ids));
    queues := ARRAY(SELECT DISTINCT r.queue FROM queen.dead_letter_record r WHERE r.id = ANY (ids));
    IF queues = '{}' THEN
        RAISE EXCEPTION 'no pending dead letter is selected' USING ERRCODE = 'QN027';
    ELSIF cardinality(queues) > 1 THEN
        RAISE EXCEPTION 'the dead letters are of % queues; make a request for each', cardinality(queues) USING ERRCODE = '22023';
    END IF;
    filter := queen.recorded_filter(filter, ids);
    INSERT INTO queen.discard_request
    VALUES (gen_random_uuid(), me, queues[1], cardinality(ids), cause, note, filter, queen.actor(), clock_timestamp(),
            clock_timestamp() + interval '24 hours', ids)
    RETURNING * INTO request;
    INSERT INTO queen.dlq_event (tenant, actor, action, queue, detail)
    VALUES (me, request.requested_by, 'discard_requested', request.queue, jsonb_strip_nulls(jsonb_build_object(
                'requestId', request.request_id, 'records', request.records, 'cause', cause, 'note', note, 'filter', filter)));
    RETURN jsonb_build_object('requestId', request.request_id, 'records', request.records, 'expiresAt', request.expires_at);
END
$$;

REVOKE ALL ON FUNCTION queen.dlq_request_discard(uuid[], text, text, jsonb) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_request_discard(uuid[], text, text, jsonb) TO queen_operator, queen_sidecar;
