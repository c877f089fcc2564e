-- The two presets, and what checkup says of their queues.
\pset format unaligned
SELECT queen.push_batch_json('[{"queue": "q.http", "payload": 1}]') IS NOT NULL AS pushed;
SELECT count(*) FROM queen.pop('q.http', 'billing');
SELECT status FROM queen.push('q.sql', '1');
SELECT count(*) FROM queen.pop('q.sql', 'billing');
SELECT queen.declare_jobs('q.jobs') ->> 'mode' AS mode;
SELECT queen.declare_events('q.events', 'billing', '{"handlers": [{"types": ["Paid"]}]}') IS NOT NULL AS declared;
SELECT queen.defaults('q.http') AS http, queen.defaults('q.sql') AS sql;
SELECT harm, statement FROM queen.checkup() WHERE kind = 'queen_mq_defaults';
SELECT queen.use_defaults();
SELECT queen.push_batch_json('[{"queue": "q.later", "payload": 1}]') IS NOT NULL AS pushed;
SELECT kind, statement FROM queen.checkup() WHERE subject LIKE 'q.%' OR kind = 'queen_mq_defaults';
SELECT queen.use_defaults(NULL);
