-- GET /api/v1/dlq/list: lists dead letters, and counts all that match the filter. $1 to $8 are the arguments queue to `to`
-- of queen.dlq_list_json, or NULL, $9 is `after` or NULL, $10 the limit, and $11 tells whether to redact encrypted payloads.
-- $12 is the maximum number of characters of each payload, or NULL for whole payloads.
SELECT '{"total":' || CASE WHEN $7::text IS NULL AND $8::text IS NULL THEN queen.dlq_count($1, $2, $3, $4, $5, $6)
                           -- Only dlq_failures_v2 counts the dead letters of a period.
                           ELSE coalesce((SELECT f.total_messages
                                            FROM queen.dlq_failures_v2($1, $2, $3, $4, $5, $6, $7::text::timestamptz,
                                                                       $8::text::timestamptz, max_rows => 1) f), 0) END
       || ',' || substr(queen.dlq_list_json($1, $2, $3, $4, $5, $6, $7::text::timestamptz, $8::text::timestamptz, $9, $10, $11, $12), 2)
