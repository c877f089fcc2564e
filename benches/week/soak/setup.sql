-- Each job has a number. The consumers add up what they complete, in the transaction of the acknowledgment.
CREATE EXTENSION queen;
SELECT queen.configure('jobs', '{"completedRetentionSeconds": 60, "dedupWindowSeconds": 60, "retryLimit": 2, "retryDelay": 500}');
SELECT count(*) FROM queen.pop('jobs');
CREATE SEQUENCE numbers;
CREATE TABLE ended (how text, session int, jobs bigint, sum numeric, squares numeric, PRIMARY KEY (how, session)) WITH (fillfactor = 10);
CREATE TABLE lateness (seconds float8);
CREATE TABLE sample (part int, name text, value numeric);

CREATE FUNCTION count_ended(how text, numbers numeric[]) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO ended AS e SELECT count_ended.how, pg_backend_pid(), count(*), sum(n), sum(n * n) FROM unnest(numbers) n HAVING count(*) > 0
        ON CONFLICT ON CONSTRAINT ended_pkey
        DO UPDATE SET jobs = e.jobs + excluded.jobs, sum = e.sum + excluded.sum, squares = e.squares + excluded.squares;
END $$;

-- Of 100 jobs, 15 go to a customer's partition, 10 are delayed, 1 is cancelled, and the others have a key. Each second 20
-- customers come, who stay for 25 seconds.
CREATE PROCEDURE produce() LANGUAGE plpgsql AS $$
DECLARE
    n    constant bigint := nextval('numbers');
    job  constant jsonb := jsonb_build_object('n', n, 'note', md5(n::text));
    due  constant timestamptz := clock_timestamp() + interval '2 s';
    id   uuid;
BEGIN
    IF n % 100 < 15 THEN
        PERFORM queen.push('jobs', job, 'customer ' || floor(extract(epoch FROM now()) * 20 + random() * 500));
    ELSIF n % 100 < 25 THEN
        PERFORM queen.push('jobs', job || jsonb_build_object('due', due), deliver_at => due);
    ELSIF n % 100 = 25 THEN
        SELECT message_id INTO id FROM queen.push('jobs', job, delay => '1 h');
        COMMIT;
        PERFORM queen.cancel('jobs', id), count_ended('cancelled', ARRAY[n]);
    ELSE
        PERFORM queen.push('jobs', job, transaction_id => 'key ' || n);
    END IF;
END $$;

-- Returns the number of jobs that it has taken. In the parallel partition, one job in 50 fails once, and one in 5,000 always.
CREATE FUNCTION consume() RETURNS int LANGUAGE plpgsql AS $$
DECLARE
    acks json;
    done numeric[];
    late float8;
BEGIN
    SELECT json_agg(json_build_object('partitionId', partition_id, 'transactionId', transaction_id, 'leaseId', lease_id,
                                      'status', CASE WHEN fails THEN 'failed' ELSE 'completed' END,
                                      'error', CASE WHEN fails THEN 'the mail server does not answer' END)),
           array_agg(n) FILTER (WHERE NOT fails),
           max(extract(epoch FROM created_at - (payload ->> 'due')::timestamptz))
      INTO acks, done, late
      FROM queen.pop('jobs', batch => 50, max_partitions => 0), CAST(payload -> 'n' AS numeric) n,
           CAST(partition = 'Default' AND (n % 5000 = 99 OR n % 50 = 49 AND failures = 0) AS boolean) fails;
    IF acks IS NULL THEN
        RETURN 0;
    END IF;
    ASSERT (SELECT bool_and(success) FROM queen.ack_batch(acks));
    PERFORM count_ended('completed', done);
    INSERT INTO lateness SELECT late WHERE late IS NOT NULL;
    RETURN json_array_length(acks);
END $$;

-- An operator deals with the dead letters.
CREATE PROCEDURE operate() LANGUAGE sql AS $$
    SELECT count_ended('dead', array_agg((payload -> 'n')::numeric)) FROM queen.dlq(max_rows => 10000) WHERE queen.dlq_delete_row(id) > 0
$$;

CREATE PROCEDURE take_sample(part int) LANGUAGE sql AS $$
    INSERT INTO sample
    SELECT part, relname || ', kB', pg_total_relation_size(oid) / 1024 FROM pg_class WHERE relnamespace = 'queen'::regnamespace AND relkind = 'r'
     UNION ALL
    SELECT part, '(largest client''s private memory, kB)', max(substring(pg_read_file('/proc/' || pid || '/status', 0, 10000, true) FROM 'RssAnon:\s*(\d+)')::int)
      FROM pg_stat_activity WHERE application_name = 'pgbench'
     UNION ALL
    SELECT part, '(partitions)', count(*) FROM queen.partition
     UNION ALL
    SELECT part, '(jobs so far)', last_value FROM numbers
     UNION ALL
    SELECT part, '(timers late, ms, ' || name || ')', round(1000 * percentile_disc(share) WITHIN GROUP (ORDER BY seconds))
      FROM lateness, (VALUES ('median', 0.5), ('p99', 0.99), ('most', 1)) p (name, share) GROUP BY name, share;
    DELETE FROM lateness;
$$;
