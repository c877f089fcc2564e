-- The recommended defaults, and what checkup says of the queues from before and after them.
\pset format unaligned
SELECT status FROM queen.push('q.older', '1');
SELECT count(*) FROM queen.pop('q.older', 'billing');
SELECT queen.declare_jobs('q.jobs') ->> 'mode' AS mode;
SELECT queen.declare_events('q.events', 'billing', '{"handlers": [{"types": ["Paid"]}]}') IS NOT NULL AS declared;
SELECT queen.use_defaults('0.4');
SELECT status FROM queen.push('q.newer', '1');
SELECT count(*) FROM queen.pop('q.newer', 'billing');
SELECT queen.defaults('q.older') AS older, queen.defaults('q.newer') AS newer;
SELECT kind, statement FROM queen.checkup() WHERE subject LIKE 'q.%';
SELECT queen.use_defaults(NULL);
