-- Approves another person's request, and discards those of its dead letters that are still pending. Returns their number.
--
-- Arguments:
--   request_id  Id from queen.dlq_request_discard.
-- Errors: QN020 (the request is unknown, decided or expired); QN026 (the caller has made it, perhaps under another spelling
--         of the name).
-- Example: SELECT queen.dlq_approve_discard(request_id) FROM queen.discard_requests WHERE requested_by = 'ada';
-- Tables: queen.discard_request (deleted from); queen.dead_letter_record (updated); queen.dlq_event (written).
-- Locks: The request, then its dead letters, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.dlq_approve_discard(:id);
CREATE FUNCTION queen.dlq_approve_discard(request_id uuid)
    RETURNS bigint
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    me      constant uuid := queen.current_tenant();
    request queen.discard_request;
    reasons jsonb;
    done    bigint;
    closed  uuid[];
BEGIN
    DELETE FROM queen.discard_request r WHERE r.request_id = $1 AND r.tenant = me AND r.expires_at > clock_timestamp()
    RETURNING * INTO request;
    IF NOT FOUND THEN
        RAISE EXCEPTION 'the request % is unknown, decided or expired', $1 USING ERRCODE = 'QN020';
    END IF;
    IF queen.is_same_person(request.requested_by, queen.actor()) THEN
        RAISE EXCEPTION 'another person than % must approve this discard', request.requested_by USING ERRCODE = 'QN026';
    END IF;
    reasons := jsonb_strip_nulls(jsonb_build_object('requestId', $1, 'requestedBy', request.requested_by, 'cause', request.cause,
                                                    'note', request.note, 'filter', request.filter));
    PERFORM FROM queen.dead_letter_record r WHERE r.id = ANY (request.ids) ORDER BY r.id FOR UPDATE;
    WITH discarded AS (
        UPDATE queen.dead_letter_record r SET status = 'discarded' WHERE r.id = ANY (request.ids) AND r.status = 'pending'
        RETURNING r.id, r.consumer_group, r.message_id),
    logged AS (
        INSERT INTO queen.dlq_event (tenant, actor, action, dlq_id, queue, consumer_group, detail)
        SELECT me, queen.actor(), 'discarded', d.id, request.queue, d.consumer_group,
               reasons || jsonb_build_object('originalMessageId', d.message_id)
          FROM discarded d)
    SELECT count(*), array_agg(d.id) INTO done, closed FROM discarded d;
    PERFORM queen.unblock_keys(closed, request.cause), queen.warn_of_discard(closed, request.cause);
    INSERT INTO queen.dlq_event (tenant, actor, action, queue, detail)
    VALUES (me, queen.actor(), 'discard_approved', request.queue, reasons || jsonb_build_object('records', done));
    RETURN done;
END
$$;

REVOKE ALL ON FUNCTION queen.dlq_approve_discard(uuid) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_approve_discard(uuid) TO queen_operator, queen_sidecar;
