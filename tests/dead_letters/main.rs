//! Tests of dead letters from the failure to the verified replay, and of their rules that no other layer tests.

mod details;
mod from_failure_to_replay;
mod recipes;
mod support;
