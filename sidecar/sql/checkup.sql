-- GET /api/v1/system/checkup: returns the first 100 rows of queen.checkup, and the number of the others.
SELECT json_build_array(
           coalesce(json_agg(json_build_object('kind', c.kind, 'subject', c.subject, 'harm', c.harm, 'statement', c.statement,
                                               'needsRestart', c.needs_restart) ORDER BY c.ordinality)
                        FILTER (WHERE c.ordinality <= 100), '[]'),
           count(*) FILTER (WHERE c.ordinality > 100))::text
  FROM queen.checkup() WITH ORDINALITY c
