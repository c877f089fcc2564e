-- A login with single grants must keep working when a view, a library or the sidecar begins to use another function or
-- view. Each line names the version since which it does, that heir, and the object whose changed rights the heir gets.
FOR item IN SELECT h.since, 'queen.' || h.heir AS heir, 'queen.' || h.source AS source FROM (VALUES
    ('0.1.0', 'depth',            'queues'),
    ('0.1.0', 'depth',            'consumer_groups'),
    ('0.1.0', 'depths',           'queues'),
    ('0.1.0', 'offset_before',    'partitions'),
    ('0.1.0', 'offset_before',    'group_partitions'),
    ('0.1.0', 'partition_list',   'group_partitions'),
    ('0.1.0', 'configure_json',   'configure'),
    ('0.1.0', 'dlq_failures',     'dlq_list'),
    ('0.1.0', 'dlq_partitions',   'dlq_list'),
    ('0.1.0', 'message_groups',   'messages'),
    ('0.1.0', 'messages_at',      'messages'),
    ('0.1.0', 'run_maintenance',  'maintain'),
    ('0.2.0', 'push_items',       'push'),
    ('0.2.0', 'schedule',         'push'),
    ('0.2.0', 'report_worker',    'pop'),
    ('0.2.0', 'declare_jobs',     'configure'),
    ('0.2.0', 'compatibility',    'configure_json'),
    ('0.2.0', 'shorten_texts',    'dlq_list_json'),
    ('0.2.0', 'dlq_matches',      'dlq_list_json'),
    ('0.2.0', 'payload_filter',   'search_messages'),
    ('0.2.0', 'key_problems',     'status'),
    ('0.2.0', 'schedules',        'timers'),
    ('0.3.0', 'run_state',        'schedules'),
    ('0.3.0', 'schedule_runs',    'schedules'),
    ('0.3.0', 'current_tenant',   'maintenance'),
    ('0.3.0', 'pop_each',         'pop'),
    ('0.3.0', 'has_handler',      'pop'),
    ('0.3.0', 'has_work',         'pop'),
    ('0.3.0', 'keep_schedule',    'schedule'),
    ('0.3.0', 'keep_rate',        'configure'),
    ('0.3.0', 'message_outcomes', 'message_groups'),
    ('0.3.0', 'list_jobs',        'jobs'),
    ('0.3.0', 'count_jobs',       'jobs'),
    ('0.3.0', 'dlq_classes',      'dlq_depth'),
    ('0.4.0', 'defaults',         'pop'),
    ('0.4.0', 'defaults',         'pop_each'),
    ('0.4.0', 'defaults',         'declare_jobs'),
    ('0.4.0', 'defaults',         'configure_json'),
    ('0.4.0', 'checkup',          'configure_json'),
    ('0.4.0', 'stalls',           'dlq_stats'),
    ('0.4.0', 'refuse_job',       'pop'),
    ('0.4.0', 'refuse_job',       'pop_each'),
    ('0.4.0', 'job_setup',        'pop'),
    ('0.4.0', 'job_setup',        'pop_each'),
    ('0.4.0', 'pop_jobs',         'pop'),
    ('0.4.0', 'pop_jobs',         'pop_each')) h(since, heir, source)
LOOP
    DECLARE
        is_new constant boolean := string_to_array(from_release, '.')::int[] < string_to_array(item.since, '.')::int[];
        -- The update script of 0.3.0 lacks its lines. Programs may use the heir by now, so nothing is revoked.
        was_missed constant boolean := item.since = '0.3.0' AND from_release = '0.3.0'
            AND EXISTS (SELECT FROM queen.version_history v WHERE coalesce(v.updated_from, v.version) <> '0.3.0');
        -- These do what their source does, so they must not get around its revocation. The others serve several callers.
        is_substitute constant boolean := item.heir IN ('queen.push_items', 'queen.pop_each', 'queen.keep_schedule', 'queen.keep_rate');
    BEGIN
        CONTINUE WHEN NOT is_new AND NOT was_missed;
        -- The heir does not exist yet. Of its two kinds of rights, the one that fits it is granted later.
        SELECT coalesce(changed_rights, '[]')
               || coalesce(jsonb_agg(to_jsonb(g) || to_jsonb(k) || jsonb_build_object('name', item.heir)), '[]')
          INTO changed_rights
          FROM (SELECT c.granted, c.grantee, c.is_grantable
                  FROM jsonb_to_recordset(changed_rights) c(name text, granted boolean, grantee oid, is_grantable boolean)
                 WHERE c.name = item.source AND (c.granted OR (is_new AND is_substitute))
                 UNION
                -- Whoever may read some columns of a view needs the functions that the view calls, and no more.
                SELECT true, (aclexplode(a.attacl)).grantee, false FROM pg_attribute a
                 WHERE a.attrelid = to_regclass(item.source)
                   AND item.heir IN ('queen.depth', 'queen.offset_before', 'queen.run_state', 'queen.current_tenant')) g,
               (VALUES ('pg_proc'::regclass::oid, 'EXECUTE'), ('pg_class'::regclass::oid, 'SELECT')) k(class, privilege_type);
    END;
END LOOP;
