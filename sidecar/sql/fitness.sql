-- Checks whether PostgreSQL can serve the sidecar: returns the version of the extension, whether its functions exist,
-- whether this login may call them, and whether this session can write. Reads only catalogs, which every login may read.
SELECT e.extversion,
       p.oid IS NOT NULL,
       coalesce(has_schema_privilege(e.extnamespace, 'USAGE') AND has_function_privilege(p.oid, 'EXECUTE'), false),
       current_setting('transaction_read_only') = 'off'
  FROM (VALUES (1)) one
  LEFT JOIN pg_catalog.pg_extension e ON e.extname = 'queen'
  LEFT JOIN LATERAL (SELECT f.oid
                       FROM pg_catalog.pg_proc f
                      WHERE f.pronamespace = e.extnamespace AND f.proname = 'push_batch_json'
                      LIMIT 1) p ON true
