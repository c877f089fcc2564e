-- Rejects or withdraws a request to discard dead letters. They stay as they are. Returns their number.
--
-- Arguments:
--   request_id  Id from queen.dlq_request_discard.
-- Errors: QN020 (the request is unknown, decided or expired).
-- Example: SELECT queen.dlq_reject_discard(request_id) FROM queen.discard_requests WHERE queue = 'orders';
-- Tables: queen.discard_request (deleted from); queen.dlq_event (written).
-- Locks: The request, until the transaction ends.
-- Read-only: no
-- Test: SELECT queen.dlq_reject_discard(:id);
CREATE FUNCTION queen.dlq_reject_discard(request_id uuid)
    RETURNS bigint
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    me      constant uuid := queen.current_tenant();
    request queen.discard_request;
BEGIN
    DELETE FROM queen.discard_request r WHERE r.request_id = $1 AND r.tenant = me AND r.expires_at > clock_timestamp()
    RETURNING * INTO request;
    IF NOT FOUND THEN
        RAISE EXCEPTION 'the request % is unknown, decided or expired', $1 USING ERRCODE = 'QN020';
    END IF;
    INSERT INTO queen.dlq_event (tenant, actor, action, queue, detail)
    VALUES (me, queen.actor(), 'discard_rejected', request.queue,
            jsonb_build_object('requestId', $1, 'requestedBy', request.requested_by, 'records', request.records));
    RETURN request.records;
END
$$;

REVOKE ALL ON FUNCTION queen.dlq_reject_discard(uuid) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_reject_discard(uuid) TO queen_operator, queen_sidecar;
