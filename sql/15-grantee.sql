-- The type of queue_grant.role. Like regrole, it stores an oid and prints a name, so a grant follows a rename and survives a
-- dump. Unlike regrole, it accepts the name of a missing role. Only a type can do that, because a restore may disable triggers.
CREATE TYPE queen.grantee;

CREATE FUNCTION queen.grantee_in(name cstring) RETURNS queen.grantee
    LANGUAGE c STABLE STRICT AS 'MODULE_PATHNAME', 'queen_grantee_in';
COMMENT ON FUNCTION queen.grantee_in(cstring) IS
'Part of the type grantee: finds a role by the name that a dump has. A missing role gives a warning, and counts as dropped.
Example: SELECT ''queen_service''::queen.grantee;';

CREATE FUNCTION queen.grantee_out(queen.grantee) RETURNS cstring
    LANGUAGE internal STABLE STRICT PARALLEL SAFE SET search_path = pg_catalog, pg_temp AS 'regroleout';
COMMENT ON FUNCTION queen.grantee_out(queen.grantee) IS
'Part of the type grantee: prints the name of a role, or the number of a dropped one.
Example: SELECT role FROM queen.queue_grant;';

CREATE FUNCTION queen.grantee_receive(internal) RETURNS queen.grantee
    LANGUAGE internal IMMUTABLE STRICT PARALLEL SAFE SET search_path = pg_catalog, pg_temp AS 'regrolerecv';
COMMENT ON FUNCTION queen.grantee_receive(internal) IS
'Part of the type grantee: reads its binary form.
Example: COPY queen.queue_grant FROM STDIN (FORMAT binary);';

CREATE FUNCTION queen.grantee_send(queen.grantee) RETURNS bytea
    LANGUAGE internal IMMUTABLE STRICT PARALLEL SAFE SET search_path = pg_catalog, pg_temp AS 'regrolesend';
COMMENT ON FUNCTION queen.grantee_send(queen.grantee) IS
'Part of the type grantee: writes its binary form.
Example: COPY queen.queue_grant TO STDOUT (FORMAT binary);';

CREATE TYPE queen.grantee (INPUT = queen.grantee_in, OUTPUT = queen.grantee_out, RECEIVE = queen.grantee_receive,
                           SEND = queen.grantee_send, LIKE = pg_catalog.oid);
CREATE CAST (queen.grantee AS pg_catalog.oid) WITHOUT FUNCTION AS IMPLICIT;
CREATE CAST (pg_catalog.oid AS queen.grantee) WITHOUT FUNCTION AS ASSIGNMENT;
CREATE CAST (queen.grantee AS pg_catalog.regrole) WITHOUT FUNCTION;
