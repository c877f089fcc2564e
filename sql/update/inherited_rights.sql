-- A login with single grants must keep working when a view, a library or the sidecar begins to use another function or
-- view. Each row names the version since which it does, that heir, and the object whose changed rights the heir gets.
-- The rows come from the field "Inherits:" in the heirs' headers, oldest version first.
FOR item IN SELECT h.since, 'queen.' || h.heir AS heir, 'queen.' || h.source AS source FROM (VALUES
    @HEIRS@) h(since, heir, source)
LOOP
    DECLARE
        is_new constant boolean := string_to_array(from_release, '.')::int[] < string_to_array(item.since, '.')::int[];
        -- The update script of 0.3.0 lacks its lines. Programs may use the heir by now, so nothing is revoked.
        was_missed constant boolean := item.since = '0.3.0' AND from_release = '0.3.0'
            AND EXISTS (SELECT FROM queen.version_history v WHERE coalesce(v.updated_from, v.version) <> '0.3.0');
        -- These do what their source does, so they must not get around its revocation. The others serve several callers.
        is_substitute constant boolean := item.heir IN ('queen.push_items', 'queen.pop_each', 'queen.keep_schedule', 'queen.keep_rate',
            'queen.dlq_list_v2', 'queen.dlq_failures_v2', 'queen.dlq_export_v2', 'queen.depths_with_keys')
            -- Those of 0.9.0 have existed before, with rights of their own.
            AND item.since <> '0.9.0' OR item.heir = 'queen.dlq_move_json';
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
