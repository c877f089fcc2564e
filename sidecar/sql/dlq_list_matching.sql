-- GET /api/v1/dlq/list with the parameter payload, job or error: as dlq_list.sql, but only dead letters that match the JSON
-- path $13, the job type $14 and the part of an error text $15. Checks the next 1000 dead letters, so that the work is limited.
-- So a page can have fewer dead letters than the limit, although there is a next page. Does not count all that match.
WITH filter AS MATERIALIZED (SELECT queen.payload_filter($13::text) AS path),
checked AS MATERIALIZED (
    SELECT row_number() OVER (ORDER BY r.failed_at DESC, r.id DESC) AS n, r.id, r.page_cursor, r.matches
      FROM (SELECT d.id, d.failed_at, d.page_cursor, queen.dlq_matches(d, $14::text, $15::text, (SELECT path FROM filter)) AS matches
              FROM queen.dlq_list($1, $2, $3, $4, $5, $6, $7::text::timestamptz, $8::text::timestamptz, $9, 1000, $11) d
            OFFSET 0) r),
found AS MATERIALIZED (SELECT c.n, c.id FROM checked c WHERE c.matches ORDER BY c.n LIMIT $10::int),
-- The last dead letter that this page covers.
last AS (SELECT CASE WHEN (SELECT count(*) FROM found) = $10::int THEN (SELECT max(n) FROM found)
                     WHEN (SELECT count(*) FROM checked) = 1000 THEN 1000 END AS n)
SELECT '{"total":null,"records":['
       || coalesce((SELECT string_agg(queen.dlq_record_json(f.id, $11, $12), ',' ORDER BY f.n) FROM found f), '')
       || '],"next":' || coalesce(to_json(c.page_cursor)::text, 'null') || '}'
  -- The join refuses a wrong path even if there is no dead letter.
  FROM filter CROSS JOIN last l LEFT JOIN checked c ON c.n = l.n
