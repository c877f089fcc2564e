//! Workers of the crate `queen-jobs`, and of the Python package with the same name, on a real PostgreSQL.

mod connections;
mod cron;
mod dead_letters;
mod defaults;
mod deployments;
mod enqueue;
mod first_minutes;
mod identity;
mod kills;
mod limits;
mod odd_messages;
mod order;
mod pgbouncer;
mod priorities_and_rates;
mod queuey;
mod reports;
mod restarts;
mod results;
mod sqlx;
mod subscribers;
mod support;
mod transactions;
mod vectors;
mod worker;
