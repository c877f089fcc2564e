//! Flows.

mod kept_flows;
mod members;
