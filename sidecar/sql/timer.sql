-- GET /api/v1/timers/:queue/*timerKey: returns a scheduled message. $1 is the queue, $2 the key, and $3 tells whether to
-- redact the message.
SELECT coalesce(
    (SELECT json_build_object(
                'found', true,
                'queue', t.queue,
                'timerKey', t.timer_key,
                'partition', t.partition,
                'deliverAt', iso_us(t.deliver_at),
                'txn', t.transaction_id,
                'messageId', t.message_id,
                -- encode() breaks long lines.
                'payload', translate(encode(convert_to(m.payload_text, 'UTF8'), 'base64'), E'\n', ''),
                'payloadZstd', false,
                'encrypted', m.is_encrypted,
                'producerSub', m.producer,
                'attempts', 0,
                'lastError', t.last_error,
                'claimed', false,
                'createdAt', iso_us(t.created_at),
                'updatedAt', iso_us(t.updated_at))
       FROM queen.timers t
      CROSS JOIN queen.timer($1::text, $2::text, redacted => $3::bool) m
      WHERE t.queue = $1::text AND t.timer_key = $2::text AND m.message_id IS NOT NULL),
    json_build_object('found', false, 'queue', $1::text, 'timerKey', $2::text))::text
