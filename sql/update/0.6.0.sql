-- A column's type cannot change while a view uses it, and users' views may depend on this one. It gets its query back later.
CREATE OR REPLACE VIEW queen.grants AS
SELECT NULL::name::text AS role, privilege, queue, consumer_group, granted_by, granted_at FROM queen.queue_grant;
ALTER TABLE queen.queue_grant DROP CONSTRAINT queue_grant_pkey, ALTER role TYPE queen.grantee USING role::oid;
