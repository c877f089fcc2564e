-- Every kind of error that SQL can cause, with its SQLSTATE.
\set VERBOSITY sqlstate
-- QN001 names
SELECT queen.push('', '1');
SELECT queen.push('q', '1', E'line\nbreak');
SELECT queen.pop('q', repeat('x', 256));
-- QN002 payloads
SELECT queen.push('q', NULL);
SELECT queen.push('q', '1', headers => '[]');
SELECT queen.push_batch('[{"queue": "q"}]');
-- QN003 payloads above the limit
SET queen.max_payload_bytes = 10;
SELECT queen.push('q', '"0123456789"');
RESET queen.max_payload_bytes;
-- QN004, QN005 transaction ids
SELECT queen.push('q', '1', transaction_id => '');
SELECT queen.push('q', '1', transaction_id => E'\t');
SELECT queen.push('q', '1', transaction_id => repeat('x', 65536));
-- QN006, QN007 options
SELECT queen.configure('q', '{"retryLimit": -1}');
SELECT queen.configure('q', '[]');
SELECT queen.configure('q', '{"retries": 1}');
-- QN008 malformed JSON arguments
SELECT queen.push_batch('{}');
SELECT queen.push_batch('[{"payload": 1}]');
SELECT queen.ack_batch('[1]');
SELECT queen.transaction('{}');
SELECT queen.transaction('[{"type": "kv"}]');
-- QN009, QN010 encryption keys
SELECT queen.configure('sealed', '{"encryptionEnabled": true}') -> 'encryptionEnabled' AS sealed;
SELECT queen.push('sealed', '1');
SET queen.encryption_keys = 'not a key';
SELECT queen.push('sealed', '1');
RESET queen.encryption_keys;
-- QN011, QN012 damaged and unknown segments
SELECT queen.push('q', '1', transaction_id => 'a') IS NULL AS pushed;
SELECT queen.decode_segment('\x00');
SELECT queen.decode_segment(set_byte(data, length(data) - 1, get_byte(data, length(data) - 1) # 1)) FROM queen.segment;
SELECT queen.decode_segment(set_byte(data, 8, 255)) FROM queen.segment;
-- QN013, QN014, QN015 seek
SELECT queen.seek('nowhere', 'g', to_end => true);
SELECT queen.seek('q', 'g', to_end => true, partition => 'nowhere');
SELECT queen.seek('q', 'g');
SELECT queen.seek('q', 'g', to_end => true, to_timestamp => now());
-- QN017 a transaction id that is in several partitions of the lease
SELECT queen.push('q', '1', 'other', 'a') IS NULL AS pushed;
SELECT lease_id FROM queen.pop('q', batch => 10, max_partitions => 0) LIMIT 1 \gset
SELECT queen.nack(:'lease_id', 'a');
-- 22P02 malformed UUIDs
SELECT queen.push_batch('[{"queue": "q", "payload": 1, "traceId": "x"}]');
SET queen.tenant = 'x';
SELECT queen.current_tenant();
RESET queen.tenant;
-- 22023 arguments
SELECT queen.pop('q', batch => 0);
SELECT queen.pop('q', lease_seconds => 604801);
SELECT queen.pop('q', 'new', subscription_mode => 'some');
SELECT queen.pop_matching();
SELECT queen.renew_lease(:'lease_id', 0);
SELECT queen.configure('q', '{}', 'patch');
SELECT queen.messages(status => 'lost');
SELECT queen.ack_lease(NULL);
-- QN029, QN030 scheduled messages
SELECT queen.timers_json('[{"op": "schedule", "payload": "secret"}]');
SELECT queen.push('q', '1', delay => '100 years');

-- QN031 a flow that has finished
SELECT f AS flow FROM queen.open_flow('last', '1') f WHERE queen.seal_flow(f) \gset
CALL queen.run_timers(0) \gset
SELECT queen.push_to_flow(:'flow', 'q', '1');
-- QN032 to QN034 exactly once
SELECT message_id AS once_id FROM queen.push('once', '1') \gset
SELECT lease_id AS once_lease FROM queen.pop('once') WHERE queen.process_once('c', message_id) \gset
SELECT queen.finish_once('1', 'c', '{}', 'g', :'once_lease');
SELECT queen.finish_once(pg_current_xact_id()::text, 'c', '{}', 'g', gen_random_uuid());
SELECT queen.finish_once(pg_current_xact_id()::text, 'c', ARRAY[:'once_id'::uuid], 'g', :'once_lease');
-- QN035 a preview that has expired
SELECT queen.confirm('drop_queue', '{"queue": "once"}', '0190aaaa-0000-7000-8000-00000000000f');
-- QN020 to QN027 replay plans
SELECT queen.dlq_plan_status('0190aaaa-0000-7000-8000-00000000000f');
SELECT status FROM queen.push('dead', '1');
SELECT status FROM queen.push('dead', '2', partition => 'other');
SELECT a.dlq AS filed FROM queen.pop('dead', 'g', subscription_mode => 'all') m
 CROSS JOIN LATERAL queen.nack(m.lease_id, m.transaction_id, 'boom', 'dlq') a;
SELECT a.dlq AS filed FROM queen.pop('dead', 'g', subscription_mode => 'all') m
 CROSS JOIN LATERAL queen.nack(m.lease_id, m.transaction_id, 'boom', 'dlq') a;
SELECT queen.dlq_plan('r', 'c', filter => '{"queue": "dead"}') ->> 'planId' AS plan_id \gset
SELECT queen.dlq_widen(:'plan_id');
SELECT queen.configure('dead', '{"requireApproval": true}') IS NOT NULL AS configured;
SELECT queen.dlq_run(:'plan_id');
SELECT queen.dlq_approve(:'plan_id');
SELECT queen.dlq_plan('r', 'c', filter => '{"consumerGroup": "g"}', max_records => 1);
UPDATE queen.replay_plan SET rate = 1000;
SET queen.actor = 'somebody else';
SELECT queen.dlq_approve(:'plan_id');
UPDATE queen.replay_plan SET expires_at = now();
SELECT queen.dlq_approve(:'plan_id');
RESET queen.actor;
SELECT queen.dlq_repair('0190aaaa-0000-7000-8000-00000000000f', '1', 'r');
-- QN028 an overtaken dead letter
SELECT status FROM queen.push('dead', '3', partition => 'other');
SELECT queen.dlq_move_all('dead');
-- 55006 a group with a running worker
SELECT queen.report_worker('w', 'g', '{dead}');
SELECT queen.drop_consumer_group('g', 'dead');
-- 22007 malformed times
SELECT queen.pop('q', 'new', subscription_from => 'soon');
-- 25001 in a transaction block, 25006 in a read-only transaction
BEGIN;
CALL queen.wait('q', 'g', 0);
ROLLBACK;
BEGIN READ ONLY;
SELECT queen.push('q', '1');
ROLLBACK;
-- 42501 missing privileges
CREATE ROLE errors_producer;
GRANT queen_producer TO errors_producer;
SET ROLE errors_producer;
SELECT queen.transaction('[{"type": "push", "queue": "q"}]');
SELECT queen.pop('q');
SET queen.tenant = '00000000-0000-0000-0000-000000000002';
RESET ROLE;
DROP ROLE errors_producer;

-- Error messages contain the shortened value and the limit, and a hint if the caller can do something.
\set VERBOSITY default
SELECT queen.push(repeat('x', 300), '1');
SELECT queen.push('q', '1', transaction_id => repeat('x', 65536));
SELECT queen.push('q', NULL);
SELECT queen.pop('q', batch => 0);
SELECT queen.pop('q', lease_seconds => 0);
SELECT queen.pop('q', 'new', subscription_mode => 'some');
SELECT queen.pop('q', 'new', subscription_from => 'soon');
SELECT queen.configure('q', '{"leaseTime": 0}');
SELECT queen.configure('q', '{"retries": 1}');
SELECT queen.push_batch('[{"queue": "q", "payload": 1}, {"queue": "q", "payload": 2, "transactionId": ""}]');
SELECT queen.push_batch('["secret"]');
SELECT queen.transaction('{"operations": "secret"}');
SELECT queen.push('sealed', '"secret"');
SELECT queen.nack(:'lease_id', 'a');
SELECT queen.seek('nowhere', 'g', to_end => true);
SELECT queen.seek('q', 'g');
CALL queen.wait('q', 'g', -1);
BEGIN;
CALL queen.wait('q', 'g', 0);
ROLLBACK;
BEGIN;
CALL queen.wait_changes(NULL, 0);
ROLLBACK;
SELECT queen.due_json('{"secret": 1}');
SELECT queen.decode_segment('\x00');
SELECT queen.dlq_plan('r', 'c', filter => '{"colour": "secret"}');
SELECT queen.dlq_discard('{}', 'boring', 'n');
BEGIN;
CALL queen.run_replays(0);
ROLLBACK;
DELETE FROM queen.dlq_event;
