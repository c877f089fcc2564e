"""The parts of `queen_jobs.testing` that stand in for the broker."""
