//! Workers of the crate `queen-jobs`, and of the Python package with the same name, on a real PostgreSQL.

mod dead_letters;
mod first_minutes;
mod kills;
mod order;
mod pgbouncer;
mod python;
mod queuey;
mod restarts;
mod sqlx;
mod support;
mod transactions;
mod vectors;
mod worker;
