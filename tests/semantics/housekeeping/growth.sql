-- The calls that the libraries make for the README's programs. Each event has a transaction of its own.

-- An event has about 50 bytes. With mixed types, every second key is ignored, and of the others some fail once or for good.
CREATE PROCEDURE publish(day int, events int, per_key int, is_mixed boolean) LANGUAGE plpgsql AS $$
BEGIN
    FOR n IN 0 .. events - 1 LOOP
        PERFORM queen.push('shop', jsonb_strip_nulls(jsonb_build_object(
                    'type', CASE WHEN is_mixed AND n / per_key % 2 = 1 THEN 'Viewed' ELSE 'SignedUp' END,
                    'email', format('%s.%s@example.com', day, n),
                    'fault', CASE WHEN is_mixed THEN CASE n WHEN 0 THEN 'failed' WHEN 4 THEN 'dlq' WHEN 8 THEN 'dlq' WHEN 12 THEN 'dlq' END END)),
                format('order-%s-%s', day, n / per_key));
        COMMIT;
    END LOOP;
END
$$;

CREATE PROCEDURE subscribe(service text, has_faults boolean) LANGUAGE plpgsql AS $$
DECLARE
    settings constant text := '{"handlers": [{"types": ["SignedUp"]}], "start": "oldest"}';
    e record;
    ids uuid[];
BEGIN
    PERFORM queen.declare_events('shop', service, settings::jsonb), queen.report_worker(gen_random_uuid()::text, service, '{shop}');
    LOOP
        COMMIT;
        SELECT *, payload_text::json ->> 'fault' AS fault INTO e FROM queen.pop_events('shop', service, settings);
        EXIT WHEN NOT FOUND;
        COMMIT;
        ids := ARRAY[e.event -> 'ids' ->> 0];
        IF has_faults AND e.fault IS NOT NULL THEN
            PERFORM queen.nack(e.lease_id, e.transaction_id, 'no account for ' || e.message_id, e.fault, delay => CASE e.fault WHEN 'failed' THEN interval '1 min' END);
        ELSE
            PERFORM queen.finish_once(queen.begin_once('event', ids, service) ->> 'transaction', 'event', ids, service, e.lease_id);
        END IF;
    END LOOP;
END
$$;

CREATE PROCEDURE enqueue(day int) LANGUAGE plpgsql AS $$
BEGIN
    PERFORM queen.declare_jobs('signups', 'mailer');
    -- The second turn pushes duplicates, and replaces the timer.
    FOR turn IN 1 .. 2 LOOP
        PERFORM queen.push('signups', to_jsonb(status), transaction_id => status || day) FROM unnest('{completed,failed,dlq}'::text[]) status;
        PERFORM queen.push('signups', '"completed"', 'user-' || day, delay => '1 min', timer_key => 'reminder-' || day);
        COMMIT;
    END LOOP;
END
$$;

CREATE PROCEDURE work(has_faults boolean) LANGUAGE plpgsql AS $$
DECLARE
    job record;
BEGIN
    LOOP
        SELECT *, payload #>> '{}' AS status INTO job FROM queen.pop('signups', 'mailer');
        EXIT WHEN NOT FOUND;
        COMMIT;
        IF has_faults AND job.status <> 'completed' THEN
            PERFORM queen.nack(job.lease_id, job.transaction_id, 'no mailbox', job.status);
        ELSE
            PERFORM queen.process_once('mailer', job.message_id), queen.ack_lease(job.lease_id);
        END IF;
        COMMIT;
    END LOOP;
END
$$;
