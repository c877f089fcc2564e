-- GET /api/v1/dlq/export: returns a page of JSON Lines, after a first line that has the cursor of the next page or is empty.
-- The parameters are those of queen.dlq_export. Through a router, each shard can stop at another dead letter, so the page ends
-- where the first one has stopped.
WITH page AS MATERIALIZED (
    SELECT e.line, e.page_cursor COLLATE "C" AS page_cursor
      FROM queen.dlq_export($1, $2, $3, $4, $5, $6, $7::text::timestamptz, $8::text::timestamptz, $9, $10, $11, $12, $13) e),
stop AS MATERIALIZED (SELECT coalesce(max(p.page_cursor), '') AS page_cursor FROM page p WHERE p.line IS NULL)
SELECT s.page_cursor || E'\n' || coalesce((SELECT string_agg(p.line || E'\n', '' ORDER BY p.page_cursor DESC)
                                             FROM page p WHERE p.page_cursor >= s.page_cursor), '')
  FROM stop s
