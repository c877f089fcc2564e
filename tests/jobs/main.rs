//! Workers of the crate `queen-jobs`, and of the Python package with the same name, on a real PostgreSQL.

mod blocking;
mod connections;
mod cron;
mod dead_letters;
mod defaults;
mod demanded_tls;
mod deployments;
mod enqueue;
mod errors;
mod first_minutes;
mod identity;
mod kills;
mod limits;
#[path = "../../crates/queen-jobs/tests/log/mod.rs"]
mod log;
mod odd_messages;
mod once;
mod order;
mod pgbouncer;
mod priorities_and_rates;
mod queuey;
mod renewed_certificates;
mod reports;
mod restarts;
mod results;
mod round_trips;
mod slips;
mod sqlx;
mod subscribers;
mod support;
mod transactions;
mod unit_structs;
mod values;
mod vectors;
mod worker;
