//! Flows.

mod kept_flows;
mod members;
mod parked;
mod stops;
