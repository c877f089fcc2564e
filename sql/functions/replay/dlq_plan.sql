-- Plans a replay of dead letters: selects them, their destination and the rate. dlq_run starts the replay.
--
-- The plan replays nothing until queen.dlq_run starts it. If one of its queues has the option requireApproval, even one
-- that got it after the planning, another person must first call queen.dlq_approve.
-- - Its list of dead letters never changes. If a replayed message fails again, the new dead letter is not in the plan,
--   so no message is replayed in a loop.
-- - An approval holds until expires_at, and only while dead letters, destination, rate, canary, reason and expiry are
--   unchanged.
-- - Each message is replayed once, even across a crash, because it is pushed and counted in one transaction. Its dead
--   letter stays, with the status replayed. One that cannot be replayed is counted, and the plan goes on.
-- - In each second, it replays at most 10 % more than rate. It uses this margin to make up for at most ten seconds of
--   an interruption.
-- - A replayed message comes after the newer ones of its partition. It has the headers `x-causation-id` and
--   `x-original-transaction-id` with the ids of the original, and `x-replay-hops` with the number of replays.
--
-- A dead letter is overtaken if its group has processed or skipped a later message of the same ordered partition, not
-- counting dead letters that were not replayed. Its replay breaks the order.
--
-- Arguments:
--   reason        Why the messages failed. Must not be blank.
--   remediation   How the cause of the failures was repaired, for example the number of a change or ticket. Must not be
--                 blank.
--   ids           Replay the dead letters with these ids. The call ignores dead letters that do not exist or are not
--                 pending.
--   filter        Instead of ids, all pending dead letters that match all keys: queue, consumerGroup, class, code,
--                 fingerprint, job, error (a part of its text, in any case), from and to (failed_at is at or after from,
--                 and before to), and payload (a jsonpath whose first result is neither missing nor false nor null).
--                 {"overtaken": "no"} leaves out the overtaken ones, however many there are.
--   to_queue      Destination queue. NULL means the original queue of each message.
--   to_partition  Destination partition. NULL means the original partition of each message.
--   rate          Replay this many messages per second, 0.0001 to 100000.
--   canary        Replay this many messages first (the canary), and then stop until queen.dlq_widen is called. 0 means
--                 that the plan replays all messages without a stop.
--   auto_widen    If true, the plan continues by itself when all messages of the canary are settled and none has failed
--                 again.
--   expires_in    After this time, the plan can no longer be approved, started or continued; at most 30 days.
--   max_records   Refuse the plan if it selects more dead letters than this; at most 1000000.
--   dry_run       If true, return the plan without storing it.
--   repair        The corrected payload for the one dead letter in ids. queen.dlq_plan_repair shows it, and
--                 queen.dlq_send_repair sends it; queen.dlq_run refuses such a plan. The plan keeps it until it ends,
--                 encrypted if the dead letter, its queue or the destination is. If no key can be used for that, it keeps
--                 only the hash. For a redacted dead letter, it is encrypted if the server has a key.
-- Result: {"planId", "planned", "heldElsewhere", "queues": [{"queue", "records", "needsApproval"}], "needsApproval",
--         "digest", "expiresAt", "repairHash", "otherGroups", "conflatingGroups", "sample"}.
--         - planId: null for a dry run.
--         - heldElsewhere: how many dead letters are also in another plan that has not ended. The first plan replays
--           them, and the other counts them as gone.
--         - repairHash: the SHA-256 of repair in hex, or null.
--         - otherGroups: {"count", "sample"}, the groups that also get messages of the plan, even if they have processed
--           the originals; see queen.process_once. The sample has up to 20, as {"queue", "consumerGroup"}.
--         - conflatingGroups: in the same form, the groups with conflation that get messages of the plan. Each gets the
--           newest message of the partition first, if it has not yet, and the older, replayed one after it.
--         - sample: up to 5 dead letters. payloadText is the payload as pushed, and payload its form as jsonb, if it
--           has one. Both are null above 8 KiB, and for an encrypted payload.
--         - overtaken: only for a dry run, {"count", "checked", "sample"}. The sample has up to 5, with the number of
--           later messages in `later`. Only the first 10000 dead letters are checked, which takes at most about a
--           second.
-- Errors: 22023 (invalid argument); QN001 (invalid name); QN025 (the plan selects more than max_records); QN002 (repair
--         contains "[REDACTED]"); QN003 (repair is too large);
--         QN010 (the filter must read an encrypted payload, and the keys are invalid).
-- Example: SELECT queen.dlq_plan('warehouse was down', 'change 4711', filter => '{"queue": "orders", "class": "transient"}', dry_run => true);
-- Tables: queen.dead_letter_record, queen.queue (read); queen.replay_plan, queen.replay_item, queen.dlq_event
--         (written).
-- Locks: No other call waits for the locks of this call.
CREATE FUNCTION queen.dlq_plan(
    reason text,
    remediation text,
    ids uuid[] DEFAULT NULL,
    filter jsonb DEFAULT NULL,
    to_queue text DEFAULT NULL,
    to_partition text DEFAULT NULL,
    rate numeric DEFAULT 10,
    canary int DEFAULT 10,
    auto_widen boolean DEFAULT false,
    expires_in interval DEFAULT '24 hours',
    max_records int DEFAULT 100000,
    dry_run boolean DEFAULT false,
    repair json DEFAULT NULL
)
    RETURNS jsonb
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
#variable_conflict use_column
DECLARE
    me      constant uuid := queen.current_tenant();
    plan    queen.replay_plan;
    bad     text;
    chosen  uuid[];
    groups  text[];
    sample  jsonb;
    queues  jsonb;
    held    bigint;
    late    jsonb;
BEGIN
    IF btrim(coalesce(dlq_plan.reason, '')) = '' OR btrim(coalesce(dlq_plan.remediation, '')) = '' THEN
        RAISE EXCEPTION 'reason and remediation must not be blank' USING ERRCODE = '22023';
    END IF;
    PERFORM queen.check_note('reason', dlq_plan.reason), queen.check_note('remediation', dlq_plan.remediation),
            queen.check_note('filter', filter::text);
    -- Refuse rates below 0.0001, because the time of the next message would exceed the range of timestamps.
    IF NOT coalesce(dlq_plan.rate BETWEEN 0.0001 AND 100000, false) THEN
        RAISE EXCEPTION 'rate must be 0.0001 to 100000 messages a second' USING ERRCODE = '22023';
    END IF;
    IF NOT coalesce(dlq_plan.canary >= 0, false) THEN
        RAISE EXCEPTION 'canary must not be below 0' USING ERRCODE = '22023';
    END IF;
    IF NOT coalesce(dlq_plan.max_records BETWEEN 1 AND 1000000, false) THEN
        RAISE EXCEPTION 'max_records must be 1 to 1000000' USING ERRCODE = '22023';
    END IF;
    IF NOT coalesce(expires_in > '0' AND expires_in <= '30 days', false) THEN
        RAISE EXCEPTION 'expires_in must be above 0 and at most 30 days' USING ERRCODE = '22023';
    END IF;
    IF repair IS NOT NULL AND cardinality(ids) IS DISTINCT FROM 1 THEN
        RAISE EXCEPTION 'a repair is of one record' USING ERRCODE = '22023', HINT = 'Give its id, alone, in ids.';
    END IF;
    FOREACH bad IN ARRAY ARRAY[dlq_plan.to_queue, dlq_plan.to_partition] LOOP
        IF btrim(bad) = '' OR length(bad) > 255 OR bad ~ '[[:cntrl:]]' THEN
            RAISE EXCEPTION 'the destination has a name that is not allowed' USING ERRCODE = 'QN001';
        END IF;
    END LOOP;

    SELECT array_agg(s.id ORDER BY s.n), array_agg(s.consumer_group ORDER BY s.n) INTO chosen, groups
      FROM queen.dlq_select(me, ids, filter, dlq_plan.max_records + 1) s;
    IF cardinality(chosen) > dlq_plan.max_records THEN
        RAISE EXCEPTION 'the plan selects more than % records', dlq_plan.max_records
              USING ERRCODE = 'QN025', HINT = 'Narrow the filter, or raise max_records.';
    END IF;
    chosen := coalesce(chosen, '{}');

    WITH source AS MATERIALIZED (
        SELECT r.queue, r.consumer_group, count(*) AS n
          FROM unnest(chosen) c JOIN queen.dead_letter_record r ON r.id = c GROUP BY 1, 2)
    SELECT coalesce(jsonb_agg(jsonb_build_object('queue', q.queue, 'records', q.n, 'needsApproval', q.needs)
                              ORDER BY q.queue), '[]'), coalesce(bool_or(q.needs), false),
           (SELECT coalesce(jsonb_agg(jsonb_build_object('queue', s.queue, 'consumerGroup', s.consumer_group)), '[]') FROM source s)
      INTO queues, plan.needs_approval, plan.sources
      FROM (SELECT s.queue, sum(s.n) AS n, coalesce((
                     SELECT o.options::jsonb @> '{"requireApproval": true}'
                       FROM queen.queue o WHERE o.tenant = me AND o.name = s.queue), false) AS needs
              FROM source s GROUP BY s.queue) q;
    SELECT coalesce(jsonb_agg(jsonb_build_object(
               'dlqId', r.id, 'queue', r.queue, 'partition', r.partition, 'consumerGroup', r.consumer_group,
               'messageId', r.message_id, 'transactionId', r.transaction_id, 'failureClass', r.failure_class,
               'errorCode', r.error_code, 'error', r.error, 'failedAt', r.failed_at, 'redaction', r.redaction,
               'payloadText', p.payload_text,
               -- jsonb writes a number such as 1e99999 with all its digits.
               'payload', CASE WHEN regexp_replace(p.payload_text, E'"([^"\\\\]|\\\\.)*"', '', 'g') !~ '[eE][+-]?[0-9]{4}'
                               THEN p.payload_json END)
               ORDER BY c.n), '[]')
      INTO sample
      FROM unnest(chosen[1:5]) WITH ORDINALITY c(id, n) JOIN queen.dead_letter_record r ON r.id = c.id
      -- Leave out long payloads, and encrypted payloads, which not every caller may read.
      LEFT JOIN LATERAL (SELECT (queen.dlq_payload(r.payload, false)).*
                          WHERE NOT r.is_encrypted AND octet_length(r.payload) <= 8192 OFFSET 0) p ON true;

    -- Do not join with the ids: a new plan is not in the statistics, so the planner could compare each item with each id.
    SELECT count(*) INTO held
      FROM (SELECT unnest(chosen)
            INTERSECT
            SELECT i.dlq_id
              FROM queen.replay_plan p JOIN queen.replay_item i ON i.plan_id = p.plan_id AND i.state = 'planned'
             WHERE p.tenant = me AND p.state IN ('planned', 'approved', 'running', 'paused', 'canary_done')
               AND p.expires_at > clock_timestamp()) shared;

    IF dry_run THEN
        SELECT jsonb_build_object('overtaken', jsonb_build_object(
                   'count', count(*), 'checked', least(cardinality(chosen), 10000),
                   'sample', coalesce(jsonb_agg(jsonb_build_object(
                       'dlqId', r.id, 'transactionId', r.transaction_id, 'queue', r.queue, 'partition', r.partition,
                       'consumerGroup', r.consumer_group, 'later', o.later) ORDER BY o.place) FILTER (WHERE r.id IS NOT NULL), '[]')))
          INTO late
          FROM (SELECT w.*, row_number() OVER (ORDER BY w.later DESC, w.id) AS place FROM queen.dlq_overtaken(chosen[1:10000]) w) o
          LEFT JOIN queen.dead_letter_record r ON r.id = o.id AND o.place <= 5;
    END IF;

    plan.plan_id := gen_random_uuid();
    plan.tenant := me;
    plan.state := 'planned';
    plan.reason := dlq_plan.reason;
    plan.remediation := dlq_plan.remediation;
    plan.selection := coalesce(queen.recorded_filter(filter, chosen), jsonb_build_object('ids', cardinality(ids)));
    plan.queue := CASE jsonb_array_length(queues) WHEN 0 THEN filter ->> 'queue' WHEN 1 THEN queues -> 0 ->> 'queue' END;
    plan.to_queue := queen.replay_destination(dlq_plan.to_queue);
    -- Drop the outer spaces, unless a partition has them.
    plan.to_partition := coalesce((SELECT p.name FROM queen.queue q JOIN queen.partition p ON p.qid = q.qid
                                    WHERE q.tenant = me AND q.name = coalesce(plan.to_queue, plan.queue)
                                      AND p.name = dlq_plan.to_partition),
                                  btrim(dlq_plan.to_partition));
    plan.rate := dlq_plan.rate;
    plan.canary := least(dlq_plan.canary, cardinality(chosen));
    plan.phase := CASE WHEN plan.canary > 0 THEN 'canary' ELSE 'rest' END;
    plan.auto_widen := coalesce(dlq_plan.auto_widen, false);
    plan.max_records := dlq_plan.max_records;
    plan.expires_at := clock_timestamp() + expires_in;
    plan.planned := cardinality(chosen);
    plan.repair_hash := encode(sha256(convert_to(repair::text, 'UTF8')), 'hex');
    IF repair IS NOT NULL THEN
        SELECT s.payload, s.is_encrypted INTO plan.repair_payload, plan.repair_is_encrypted
          FROM queen.seal_repair(coalesce(chosen[1], gen_random_uuid()), repair, plan.to_queue) s;
    END IF;
    plan.planned_by := queen.actor();
    plan.planned_at := clock_timestamp();
    plan.digest := queen.replay_digest(plan, chosen);
    plan.next_n := 0; plan.moved := 0; plan.duplicate := 0; plan.failed := 0; plan.gone := 0; plan.refused := 0;
    plan.recent_at := '{}'; plan.recent_n := '{}';
    IF NOT coalesce(dry_run, false) THEN
        INSERT INTO queen.replay_plan SELECT (plan).*;
        INSERT INTO queen.replay_item (plan_id, n, dlq_id, consumer_group)
        SELECT plan.plan_id, c.n - 1, c.id, c.consumer_group
          FROM ROWS FROM (unnest(chosen), unnest(groups)) WITH ORDINALITY c(id, consumer_group, n);
        INSERT INTO queen.dlq_event (tenant, actor, action, plan_id, queue, detail)
        VALUES (me, plan.planned_by, 'plan_created', plan.plan_id, plan.queue, jsonb_build_object(
            'reason', plan.reason, 'remediation', plan.remediation, 'selection', plan.selection, 'planned', plan.planned,
            'toQueue', plan.to_queue, 'toPartition', plan.to_partition, 'rate', plan.rate, 'canary', plan.canary,
            'autoWiden', plan.auto_widen, 'expiresAt', plan.expires_at, 'needsApproval', plan.needs_approval,
            'digest', plan.digest, 'repairHash', plan.repair_hash, 'heldElsewhere', held));
    END IF;
    RETURN jsonb_build_object(
        'planId', CASE WHEN NOT coalesce(dry_run, false) THEN plan.plan_id END, 'planned', plan.planned,
        'heldElsewhere', held, 'queues', queues,
        'needsApproval', plan.needs_approval, 'digest', plan.digest, 'expiresAt', plan.expires_at,
        'repairHash', plan.repair_hash, 'otherGroups', queen.replay_other_groups(me, plan.sources, plan.to_queue),
        'conflatingGroups', queen.replay_conflating_groups(me, plan.sources, plan.to_queue), 'sample', sample) || coalesce(late, '{}');
END
$$;

REVOKE ALL ON FUNCTION queen.dlq_plan(text, text, uuid[], jsonb, text, text, numeric, int, boolean, interval, int, boolean, json) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_plan(text, text, uuid[], jsonb, text, text, numeric, int, boolean, interval, int, boolean, json) TO queen_operator, queen_sidecar;
