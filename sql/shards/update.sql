\echo Use "ALTER EXTENSION queen_shards UPDATE" to load this file. \quit

-- Leads from every release to the objects of install.sql, and makes a shard an ordinary database.

SET LOCAL search_path = pg_catalog, pg_temp;

@OWNERS@
@REFUSE_ROUTER@
-- This trigger refused the queues of other shards.
DROP TRIGGER IF EXISTS check_queue ON queen.queue;
-- A shard could use only its own 2^28 partition keys. The keys that it has used stay, because ids contain them.
ALTER SEQUENCE queen.partition_pid_seq NO MAXVALUE;

CREATE OR REPLACE FUNCTION queen_shards.add_placement(tenants uuid[], queues text[], numbers int[]) RETURNS void LANGUAGE sql AS '';

-- Drop all other views and functions. Without CASCADE, so that an error names a user's object that depends on one.
DO $drop$
DECLARE
    statement text;
BEGIN
    FOR statement IN
        SELECT format('DROP %s %s', m.kind, string_agg(m.identity, ', '))
          FROM (SELECT CASE i.type WHEN 'view' THEN 'VIEW' ELSE 'ROUTINE' END AS kind, i.identity
                  FROM pg_extension e JOIN pg_depend d ON (d.refclassid, d.refobjid, d.deptype) = (e.tableoid, e.oid, 'e'),
                       pg_identify_object(d.classid, d.objid, 0) i
                 WHERE e.extname = 'queen_shards' AND i.type IN ('view', 'function', 'procedure', 'aggregate')
                   AND NOT starts_with(i.identity, 'queen_shards.add_placement(')) m
         GROUP BY m.kind ORDER BY m.kind DESC
    LOOP
        EXECUTE statement;
    END LOOP;
END
$drop$;
