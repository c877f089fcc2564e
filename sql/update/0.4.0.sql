ALTER TABLE queen.maintenance_progress ADD clock_lead bigint, ADD server_started_at timestamptz;
