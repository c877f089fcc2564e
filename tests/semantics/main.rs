//! Tests of each rule of the broker, through its SQL functions. The folders are those of `src/broker/`, and `api`.
// `json!` needs more than the default limit for an object with all queue options.
#![recursion_limit = "256"]

mod api;
mod consume;
mod dead_letters;
mod flows;
mod groups;
mod housekeeping;
mod inspect;
mod interrupted;
mod outcomes;
mod produce;
mod queues;
mod settle;
mod storage;
mod support;
mod workers;
