-- GET /api/v1/dlq/discard-requests: lists the 200 newest requests to discard dead letters. $1 is the queue or NULL.
SELECT json_build_object('requests', coalesce(json_agg(json_build_object(
           'requestId', r.request_id, 'queue', r.queue, 'records', r.records, 'cause', r.cause,
           'note', queen.shorten_texts(to_jsonb(r.note), r.requests), 'filter', queen.shorten_texts(r.filter, r.requests),
           'requestedBy', r.requested_by, 'requestedAt', r.requested_at, 'expiresAt', r.expires_at, 'firstIds', r.ids[:20])
           ORDER BY r.requested_at DESC), '[]'))::text
  FROM (SELECT *, count(*) OVER () AS requests
          FROM (SELECT * FROM queen.discard_requests WHERE $1::text IS NULL OR queue = $1::text
                 ORDER BY requested_at DESC LIMIT 200) page) r
