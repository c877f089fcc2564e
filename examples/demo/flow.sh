# shellcheck shell=bash
# run.sh sources this file. It shows a flow whose last job stores a result.

heading "A flow pushes one more job when all its members have ended"
run quiet <<'SQL'
SELECT queen.declare_jobs('exports');
SELECT queen.open_flow('exports', '{"job_type": "zip_invoices", "payload": {}}', name => 'invoices of today') AS flow \gset
SELECT queen.configure_flow(:'flow', stop_on_failure => false); -- also if a member fails
SELECT queen.push_to_flow(:'flow', 'exports', jsonb_build_object('job_type', 'print_invoice', 'payload', order_id)) FROM invoice;
SELECT queen.seal_flow(:'flow');
-- A worker completes three members, and somebody cancels the fourth.
SELECT queen.ack_lease(lease_id) FROM queen.pop('exports', batch => 3);
SELECT queen.cancel_jobs('{"queue": "exports", "job": "print_invoice"}');
CALL queen.wait('exports', NULL, 30000);
SQL
run <<'SQL'
SELECT name, state, total, completed, cancelled FROM queen.flows;
SQL
check "the flow has finished, and knows how each member ended" "finished|3|1" "SELECT state, completed, cancelled FROM queen.flows"

heading "That job stores a result with its acknowledgment, and the producer reads it"
run quiet <<'SQL'
SELECT queen.ack_with_result(lease_id, transaction_id, '{"file": "invoices.zip"}') FROM queen.pop('exports');
SQL
run <<'SQL'
SELECT r.outcome, r.result FROM queen.flows f, queen.job_result('exports', f.flow_id) r;
SQL
check "the result is there" invoices.zip "SELECT r.result ->> 'file' FROM queen.flows f, queen.job_result('exports', f.flow_id) r"
