//! Flows.

mod duplicate_members;
mod kept_flows;
mod members;
mod parked;
mod stops;
