ALTER TABLE queen.maintenance_progress ADD clock_lead bigint, ADD server_started_at timestamptz;
ALTER TABLE queen.subscription ADD options text;
