-- A login with single grants must keep working when a view, a library or the sidecar begins to call another function.
-- Each line names the version since which it does, the function, and the object whose changed rights the function gets.
FOR item IN SELECT h.since, 'queen.' || h.heir AS heir, 'queen.' || h.source AS source, h.source_kind FROM (VALUES
    ('0.1.0', 'depth',            'queues',           'view'),
    ('0.1.0', 'depth',            'consumer_groups',  'view'),
    ('0.1.0', 'offset_before',    'partitions',       'view'),
    ('0.1.0', 'offset_before',    'group_partitions', 'view'),
    ('0.2.0', 'push_items',       'push',             'function'),
    ('0.2.0', 'report_worker',    'pop',              'function'),
    ('0.2.0', 'declare_jobs',     'configure',        'function'),
    ('0.3.0', 'run_state',        'schedules',        'view'),
    ('0.3.0', 'current_tenant',   'maintenance',      'view'),
    ('0.3.0', 'pop_each',         'pop',              'function'),
    ('0.3.0', 'has_handler',      'pop',              'function'),
    ('0.3.0', 'has_work',         'pop',              'function'),
    ('0.3.0', 'keep_schedule',    'schedule',         'function'),
    ('0.3.0', 'keep_rate',        'configure',        'function'),
    ('0.3.0', 'message_outcomes', 'message_groups',   'function')) h(since, heir, source, source_kind)
LOOP
    DECLARE
        is_new constant boolean := string_to_array(from_release, '.')::int[] < string_to_array(item.since, '.')::int[];
        -- The update script of 0.3.0 lacks its lines. Programs may use the function by now, so nothing is revoked.
        was_missed constant boolean := item.since = '0.3.0' AND from_release = '0.3.0'
            AND EXISTS (SELECT FROM queen.version_history v WHERE coalesce(v.updated_from, v.version) <> '0.3.0');
    BEGIN
        CONTINUE WHEN NOT is_new AND NOT was_missed;
        SELECT coalesce(jsonb_agg(to_jsonb(g) || jsonb_build_object(
                   'class', 'pg_proc'::regclass::oid, 'name', item.heir, 'privilege_type', 'EXECUTE')), '[]')
               || coalesce(changed_rights, '[]')
          INTO changed_rights
          FROM (SELECT c.granted, c.grantee, c.is_grantable
                  FROM jsonb_to_recordset(changed_rights) c(name text, granted boolean, grantee oid, is_grantable boolean)
                 WHERE c.name = item.source AND (c.granted OR (is_new AND item.source_kind = 'function'))
                 UNION
                SELECT true, (aclexplode(a.attacl)).grantee, false FROM pg_attribute a
                 WHERE item.source_kind = 'view' AND a.attrelid = to_regclass(item.source)) g;
    END;
END LOOP;
