-- Include the tables whose headers say so in dumps, with their sequences.
DO $$
DECLARE t text;
BEGIN
  FOREACH t IN ARRAY ARRAY[
    @DUMPED@]
  LOOP
    PERFORM pg_catalog.pg_extension_config_dump(('queen.' || t)::pg_catalog.regclass, '');
  END LOOP;
  -- A dropped role would be dumped as its number, which another role can have in the new cluster.
  PERFORM pg_catalog.pg_extension_config_dump('queen.queue_grant', 'WHERE role::text !~ ''^[0-9]+$''');
END $$;
