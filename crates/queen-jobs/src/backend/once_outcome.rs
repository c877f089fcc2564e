//! What the worker and `once` tell each other about an attempt.

use super::driver::Transaction;
use crate::common::lock;
use futures_util::future::BoxFuture;
use serde_json::value::RawValue;
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::mpsc::UnboundedSender;

/// Work for the transaction of a test. A handler's future is `'static` and cannot borrow that, so `run_all` runs the work.
pub(crate) type Loan = Box<dyn for<'c> FnOnce(&'c mut dyn Transaction) -> BoxFuture<'c, ()> + Send>;
pub(crate) type Lender = UnboundedSender<Loan>;

pub(crate) struct OnceState {
    payload: Box<RawValue>,
    pub time_limit: Option<Duration>,
    pub lender: Option<Lender>,
    /// For each message, once the broker has said so.
    is_new: Mutex<Vec<bool>>,
}

impl OnceState {
    pub fn new(payload: Box<RawValue>, time_limit: Option<Duration>, lender: Option<Lender>) -> Self {
        Self { payload, time_limit, lender, is_new: Mutex::default() }
    }

    pub fn set_new(&self, is_new: Vec<bool>) {
        *lock(&self.is_new) = is_new;
    }

    pub fn is_all_new(&self) -> bool {
        !lock(&self.is_new).contains(&false)
    }

    /// Of one item for each message, keeps those of the messages that were not handled before.
    pub fn only_new<T>(&self, items: Vec<T>) -> Vec<T> {
        let is_new = lock(&self.is_new);
        items.into_iter().enumerate().filter(|(n, _)| is_new.get(*n) != Some(&false)).map(|(_, item)| item).collect()
    }

    /// Returns the JSON for the handler, which for a batch has only the new events.
    pub fn new_payload(&self) -> serde_json::Result<String> {
        if self.is_all_new() {
            return Ok(self.payload.get().to_owned());
        }
        let events: Vec<&RawValue> = serde_json::from_str(self.payload.get())?;
        serde_json::to_string(&self.only_new(events))
    }
}
