-- The state of the whole database: its versions, its defaults, and a running restore.

-- One row for each installation and update. A restore adds the rows of its dump, so the highest version in a dump is
-- the one that wrote it.
-- Bounded by: a row for each update
-- Dumped: yes
CREATE TABLE queen.version_history (
    version      text NOT NULL,
    updated_from text,                     -- NULL for an installation
    at           timestamptz NOT NULL DEFAULT pg_catalog.clock_timestamp()
) USING heap;
ALTER TABLE queen.version_history REPLICA IDENTITY FULL;
DO $installed$
BEGIN
  INSERT INTO queen.version_history (version) SELECT extversion FROM pg_catalog.pg_extension WHERE extname = 'queen';
END $installed$;

-- A row such as 'defaults 0.7' says that queen.use_defaults was called. A restore or a subscription may add it again. Other rows,
-- which older releases have written, mean nothing.
-- Bounded by: a fixed size
-- Dumped: yes
CREATE TABLE queen.compatible_release (
    release text NOT NULL
) USING heap;
CREATE INDEX compatible_release_idx ON queen.compatible_release (release);
ALTER TABLE queen.compatible_release REPLICA IDENTITY FULL;

-- The tables that a restore has loaded into this database. See note_restore.sql.
-- Bounded by: a fixed size
-- Dumped: no
CREATE TABLE queen.restored_table (
    name text COLLATE "C" NOT NULL
) USING heap;
ALTER TABLE queen.restored_table REPLICA IDENTITY FULL;
