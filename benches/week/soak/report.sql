-- Prints the samples, and fails unless every job is accounted for and the tables are level.
SELECT name, sum(value) FILTER (WHERE part = 1) AS first, sum(value) FILTER (WHERE part = 2) AS second,
       sum(value) FILTER (WHERE part = 3) AS third
  FROM sample GROUP BY name ORDER BY name COLLATE "C";
SELECT how, sum(jobs) AS jobs FROM ended GROUP BY ROLLUP (how) ORDER BY how;

DO $$
DECLARE
    n     constant numeric := last_value FROM numbers;
    grown text;
BEGIN
    ASSERT (SELECT (sum(jobs), sum(sum), sum(squares)) = (n, n * (n + 1) / 2, n * (n + 1) * (2 * n + 1) / 6) FROM ended),
           'not each job has ended exactly once';
    ASSERT NOT EXISTS (SELECT FROM queen.verify()), 'verify finds a problem';
    -- The shortest retention of the audit log is a day. Vacuum comes about once a minute, which makes sizes jump.
    SELECT string_agg(name, '; ') INTO grown FROM sample a JOIN sample b USING (name)
     WHERE (a.part, b.part) = (2, 3) AND name LIKE '%kB%' AND name <> 'dlq_event, kB' AND b.value > 1.25 * a.value + 4096;
    ASSERT grown IS NULL, 'these have grown: ' || grown;
END $$;
