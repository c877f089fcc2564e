ALTER TABLE queen.maintenance_progress ADD clock_lead bigint, ADD server_started_at timestamptz;
ALTER TABLE queen.subscription ADD options text;
ALTER TABLE queen.timer ADD replaced_id uuid;
ALTER TABLE queen.flow
    ADD keeps_members boolean NOT NULL DEFAULT false, ADD stops_on_failure boolean NOT NULL DEFAULT false,
    ADD is_closed boolean NOT NULL DEFAULT false, ADD is_stalled boolean NOT NULL DEFAULT false;
