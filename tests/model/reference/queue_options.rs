//! The options of a queue, as `configure` has returned them.

use super::{LOW, URGENT};
use crate::connection::Json;
use crate::time::SECOND;
use serde_json::Value;
use std::rc::Rc;

#[derive(Clone)]
pub struct Options(pub Rc<Value>);

impl Options {
    pub fn number(&self, name: &str) -> i64 {
        self.0[name].number()
    }

    pub fn text(&self, name: &str) -> &str {
        self.0[name].text()
    }

    pub fn is_on(&self, name: &str) -> bool {
        self.0[name].is_true()
    }

    /// Returns an option for which 0 means no limit.
    pub fn limit(&self, name: &str) -> Option<i64> {
        Some(self.number(name)).filter(|&limit| limit > 0)
    }

    /// Returns an option in seconds as microseconds, or `None` for 0.
    pub fn duration(&self, name: &str) -> Option<i64> {
        self.limit(name).map(|seconds| seconds * SECOND)
    }

    /// As [`Self::duration`], for the options that need `retentionEnabled`.
    pub fn retention(&self, name: &str) -> Option<i64> {
        self.duration(name).filter(|_| self.is_on("retentionEnabled"))
    }

    /// Returns for how long new messages may be held back.
    pub fn delay(&self) -> i64 {
        self.number("delayedProcessing").max(self.number("windowBuffer")) * SECOND
    }

    pub fn is_parallel(&self, partition: &str) -> bool {
        self.text("parallel") == "all"
            || (self.text("parallel") == "default" && ["Default", URGENT, LOW].contains(&partition))
    }

    pub fn overlaps(&self, partition: &str) -> bool {
        self.text("overlappingPushes") == "all"
            || (self.text("overlappingPushes") == "parallel" && self.is_parallel(partition))
    }

    pub fn keeps_dead_letters(&self) -> bool {
        self.is_on("deadLetterQueue") || self.is_on("dlqAfterMaxRetries")
    }
}
