ALTER TABLE queen.job_value ADD outlasts_seek boolean;
