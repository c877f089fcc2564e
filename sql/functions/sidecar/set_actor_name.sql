-- Stores the name that is shown beside the id of a person.
--
-- The sidecar calls it with the claim that JWT_NAME_CLAIM selects. Only the id decides who is a second person.
--
-- Arguments:
--   actor  The id, as the audit log has it: 1 to 500 characters.
--   name   The name: 1 to 200 characters. NULL deletes it.
--   as_of  When the person had this name, such as the time of a token. It replaces no later name. NULL means now.
-- Result: true if the name was stored or deleted.
-- Errors: 22023 (actor or name is empty or too long).
-- Example: SELECT queen.set_actor_name('6f1c0b0e', 'ada@shop.example');
-- Tables: queen.actor_name (written).
-- Locks: The person's row.
-- Read-only: no
CREATE FUNCTION queen.set_actor_name(actor text, name text, as_of timestamptz DEFAULT NULL)
    RETURNS boolean
    LANGUAGE plpgsql VOLATILE SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp
    AS $$
DECLARE
    me constant uuid := queen.current_tenant();
BEGIN
    IF coalesce(length($1), 0) NOT BETWEEN 1 AND 500 OR length($2) NOT BETWEEN 1 AND 200 THEN
        RAISE EXCEPTION 'actor must have 1 to 500 characters, and name 1 to 200' USING ERRCODE = '22023';
    END IF;
    IF $2 IS NULL THEN
        DELETE FROM queen.actor_name n WHERE n.tenant = me AND n.actor = $1;
    ELSE
        INSERT INTO queen.actor_name AS n VALUES (me, $1, $2, least($3, clock_timestamp()))
            ON CONFLICT ON CONSTRAINT actor_name_pkey
            DO UPDATE SET name = excluded.name, as_of = excluded.as_of WHERE n.as_of <= excluded.as_of;
    END IF;
    RETURN FOUND;
END
$$;

REVOKE ALL ON FUNCTION queen.set_actor_name(text, text, timestamptz) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.set_actor_name(text, text, timestamptz) TO queen_sidecar;
