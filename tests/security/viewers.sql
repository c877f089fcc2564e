-- Plants secrets wherever queen keeps a user's data, in the queue q with default options. Each message has a key of
-- its own. The secrets are `hunter2`, a key that begins with `sk_live_`, and the card 4111111111111111.
CREATE FUNCTION public.data() RETURNS jsonb RETURN '{"job_type": "charge", "order": 7, "max_tokens": 4096, "password": "hunter2",
    "card": 4111111111111111, "text": "use sk_live_4eC39HqLyjWD for 4111111111111111"}'::jsonb;
CREATE FUNCTION public.headers() RETURNS jsonb RETURN '{"Authorization": "Bearer hunter2", "x-show-payload": "true"}'::jsonb;
CREATE FUNCTION public.failure() RETURNS text RETURN E'refused 4111111111111111 with sk_live_4eC39HqLyjWD\nDETAIL:  Failing row contains (7, hunter2).';
SELECT queen.configure_flow(queen.open_flow('q', data(), headers => headers()), keep_members => true);
SELECT queen.push_to_flow(flow_id, 'q', data(), key, key, headers => headers())
  FROM queen.flows, unnest('{dead,done,running,retrying}'::text[]) key;
SELECT queen.push('q', data(), 'later', 'later', headers => headers(), delay => '1 hour', timer_key => 'later');
SELECT queen.schedule('q', 'n', '0 0 29 2 *', data());
SELECT queen.nack(lease_id, transaction_id, failure(), 'dlq', failure(), traceback => failure()) FROM queen.pop('q', partition => 'dead');
SELECT queen.ack_with_result(lease_id, transaction_id, data()::text) FROM queen.pop('q', partition => 'done');
SELECT queen.set_progress(lease_id, transaction_id, data()) FROM queen.pop('q', partition => 'running');
SELECT queen.nack(lease_id, transaction_id, failure(), delay => '1 hour', traceback => failure()) FROM queen.pop('q', partition => 'retrying');
SELECT queen.record_trace(partition_id, transaction_id, data()::json, trace_names => '{n}') FROM queen.messages('q');
SELECT queen.dlq_note('q', consumer_group, fingerprint, 'ask for 4111111111111111') FROM queen.dlq();
SELECT queen.dlq_request_discard(cause => 'obsolete', note => 'of 4111111111111111', filter => '{"queue": "q", "payload": "$.password == \"hunter2\""}');
SELECT queen.dlq_plan('of 4111111111111111', 'change 1', ARRAY[id], repair => (data() || '{"order": 8}')::json) FROM queen.dlq();
SELECT queen.pause_group('q', '__QUEUE_MODE__', 'revoked sk_live_4eC39HqLyjWD');
