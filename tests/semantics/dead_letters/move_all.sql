-- Leaves dead letters of every kind, which fill several batches by their number and by their size.
CREATE PROCEDURE fail(key text, count int, padding int DEFAULT 0, headers jsonb DEFAULT NULL) LANGUAGE plpgsql AS $$
BEGIN
  PERFORM queen.push('q', jsonb_build_object('n', key || n, 'padding', repeat('x', padding)), key, key || n, headers => headers)
     FROM generate_series(1, count) n;
  COMMIT;
  FOR n IN 1..count LOOP
    PERFORM queen.nack(lease_id, transaction_id, 'no', 'dlq') FROM queen.pop('q', 'g', 1, key);
    PERFORM queen.nack(lease_id, transaction_id, 'no', 'dlq') FROM queen.pop('q', 'blocks', 1, key);
    COMMIT;
  END LOOP;
END $$;

SELECT queen.configure('q', '{"retryLimit": 0}');
SELECT queen.configure_group('q', 'blocks', '{"blockOnDeadLetter": true}'), queen.configure_group('q', 'g', '{}');

CALL fail('many', 300);
CALL fail('large', 4, 900000);
CALL fail('expired', 2, headers => '{"x-deadline": "2020-01-01T00:00:00Z"}');

CALL fail('overtaken', 2);
SELECT queen.push('q', '{"n": "newer"}', 'overtaken');
SELECT queen.pop('q', 'g', 1, 'overtaken', auto_ack => true);

CALL fail('duplicate', 3);
SELECT queen.push('q', '{"n": "twin"}', 'duplicate', 'dlq:' || id) FROM queen.dlq('q', 'g') WHERE transaction_id = 'duplicate2';

SELECT queen.configure('q', '{"deadLetterPayload": "encrypt"}');
CALL fail('encrypted', 3);

SELECT queen.configure('q', '{"deadLetterPayload": "redact"}');
CALL fail('redacted', 5, 900000);
CALL fail('lost', 2);
-- The original of this one is not the message at its offset.
UPDATE queen.dead_letter_record SET message_id = gen_random_uuid() WHERE transaction_id = 'lost2';
