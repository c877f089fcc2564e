ALTER TABLE queen.maintenance_progress ADD deleting bigint NOT NULL DEFAULT 0;
