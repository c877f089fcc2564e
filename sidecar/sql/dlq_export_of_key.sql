-- As dlq_export.sql, for the partition $14. Extensions before 0.6.0 lack this function, so other requests must not name it.
SELECT coalesce(max(e.page_cursor) FILTER (WHERE e.line IS NULL), '') || E'\n' || coalesce(string_agg(e.line || E'\n', '' ORDER BY e.ordinality), '')
  FROM queen.dlq_export_v2($1, $2, $3, $4, $5, $6, $7::text::timestamptz, $8::text::timestamptz, $9, $10, $11, $12, $13, $14) WITH ORDINALITY e
