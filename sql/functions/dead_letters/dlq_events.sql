-- Reads the audit log of dead letters: who changed dead letters, groups and queues, how, when and why.
--
-- The function returns the oldest entries first, unless newest_first is true. To read new entries repeatedly, pass the
-- highest seq that you have read as after_seq. An entry gets its seq before its transaction commits, so an entry of a
-- long transaction can appear after entries with a higher seq.
--
-- The log has every replay, repair, discard and deletion of dead letters, every pause, seek and drop of a group,
-- dropped queues, cancelled messages, and changes of options for dead letters or retention. No role can change or
-- delete an entry, but routine ones can expire. For the actions, see docs/guides/dead-letters.md#the-audit-log.
--
-- Arguments:
--   queue         Return only entries of this queue. If a replay plan covers several queues, its entries are returned
--                 for each of these queues.
--   plan_id       Return only entries of this replay plan.
--   dlq_id        Return only entries of this dead letter.
--   after_seq     Return only entries with a higher seq.
--   max_rows      Return at most this many rows.
--   newest_first  If true, return the newest entries first.
--   records       If false, leave out the entries for single dead letters that a replay plan or a discard by filter has
--                 handled. If records is false, each plan has one row with its latest step. The key steps in the column
--                 detail contains all steps of the plan, oldest first: [{"at", "actor", "action", "detail"}].
--   before_seq    Return only entries with a lower seq.
--   actor         Return only entries of this person. If records is false, a plan is returned if this is true of one of its
--                 steps, also for action.
--   action        Return only entries with this action.
-- Result: One row for each entry.
-- Errors: 22023 (max_rows is negative).
-- Example: SELECT at, actor, action, detail FROM queen.dlq_events('orders', newest_first => true, records => false);
-- Tables: queen.dlq_event, queen.setup_event (read).
-- Locks: None.
-- Read-only: yes
CREATE FUNCTION queen.dlq_events(
    queue text DEFAULT NULL,
    plan_id uuid DEFAULT NULL,
    dlq_id uuid DEFAULT NULL,
    after_seq bigint DEFAULT 0,
    max_rows int DEFAULT 100,
    newest_first boolean DEFAULT false,
    records boolean DEFAULT true,
    before_seq bigint DEFAULT NULL,
    actor text DEFAULT NULL,
    action text DEFAULT NULL
)
    RETURNS SETOF queen.dlq_audit_event
    LANGUAGE plpgsql STABLE SECURITY DEFINER ROWS 100
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    detail constant text := CASE WHEN records IS NOT false THEN 'e.detail' ELSE
        'CASE WHEN e.plan_id IS NULL THEN e.detail ELSE e.detail || jsonb_build_object(''steps'',
             (SELECT jsonb_agg(jsonb_build_object(''at'', s.at, ''actor'', s.actor, ''action'', s.action, ''detail'', s.detail)
                               ORDER BY s.seq)
                FROM queen.dlq_event s WHERE s.plan_id = e.plan_id AND s.dlq_id IS NULL)) END' END;
    matching constant text := 'coalesce(e.actor = $8, $8 IS NULL) AND coalesce(e.action = $9, $9 IS NULL)';
    entries constant text := CASE WHEN NOT EXISTS (SELECT FROM queen.setup_event) THEN 'queen.dlq_event' ELSE
        '(SELECT seq, at, tenant, actor, action, dlq_id, plan_id, queue, consumer_group, detail, login FROM queen.dlq_event UNION ALL
          SELECT seq, at, tenant, actor, action, NULL::uuid, NULL::uuid, queue, consumer_group, detail, login FROM queen.setup_event)' END;
BEGIN
    PERFORM queen.check_size('queue', octet_length(queue)),
            queen.check_size('actor', octet_length(actor)),
            queen.check_size('action', octet_length(action));
    IF max_rows < 0 THEN
        RAISE EXCEPTION 'max_rows must not be negative' USING ERRCODE = '22023';
    END IF;
    RETURN QUERY EXECUTE
        'SELECT e.seq, e.at, e.actor, e.action, e.dlq_id, e.plan_id, e.queue, e.consumer_group, queen.shown_to_caller(' || detail || '), e.login
           FROM ' || entries || ' e
          WHERE e.tenant = $1 AND e.seq > $2'
        || CASE WHEN queue IS NULL THEN '' ELSE ' AND e.queue = $3' END
        || CASE WHEN plan_id IS NULL THEN '' ELSE ' AND e.plan_id = $4' END
        || CASE WHEN dlq_id IS NULL THEN '' ELSE ' AND e.dlq_id = $5' END
        || CASE WHEN before_seq IS NULL THEN '' ELSE ' AND e.seq < $7' END
        || CASE WHEN actor IS NULL AND action IS NULL THEN '' ELSE
           ' AND (' || matching || CASE WHEN records IS NOT false THEN ')' ELSE
           ' OR EXISTS (SELECT FROM queen.dlq_event s
                         WHERE s.plan_id = e.plan_id AND s.dlq_id IS NULL AND ' || replace(matching, 'e.', 's.') || '))' END END
        || CASE WHEN records IS NOT false THEN '' ELSE
           -- Repeat the predicate of the index dlq_event_decision_idx, so that PostgreSQL can use it.
           ' AND (e.dlq_id IS NULL OR e.plan_id IS NULL AND NOT e.detail ? ''filter'')
             AND NOT EXISTS (SELECT FROM queen.dlq_event s
                              WHERE s.plan_id = e.plan_id AND s.dlq_id IS NULL AND s.seq > e.seq)' END
        || ' ORDER BY e.seq ' || CASE WHEN newest_first THEN 'DESC' ELSE '' END || ' LIMIT $6'
        USING queen.current_tenant(), coalesce(after_seq, 0), queue, plan_id, dlq_id, coalesce(max_rows, 100), before_seq,
              actor, action;
END
$$;

REVOKE ALL ON FUNCTION queen.dlq_events(text, uuid, uuid, bigint, int, boolean, boolean, bigint, text, text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.dlq_events(text, uuid, uuid, bigint, int, boolean, boolean, bigint, text, text) TO queen_viewer, queen_sidecar;
