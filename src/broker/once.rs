//! Lets a handler's work commit at most once, together with its acknowledgment.
//!
//! The marks of `process_once` are read before the handler, and written only after it. So a handler that commits early
//! leaves no mark on work that is half done, and one that hangs holds no lock for which its successor would wait.

use crate::broker::process_once;
use crate::broker::settle::{ack_batch, lease};
use crate::error::{ErrorKind, Result, error};
use crate::pg::commit::transaction;
use crate::pg::process::interrupts;
use crate::pg::rows::table::Tables;
use crate::tables::settle::processed_mark::Mark;
use queen_core::request::AckItem;
use queen_core::types::{LeaseId, MessageId, TenantId};
use std::collections::HashSet;

/// The marks for one call of a handler.
pub struct Marks<'a> {
    pub tenant: TenantId,
    pub consumer: &'a str,
    pub group: &'a str,
    pub message_ids: Vec<MessageId>,
}

impl Marks<'_> {
    fn iter(&self) -> impl Iterator<Item = Mark<'_>> {
        self.message_ids.iter().map(|&message_id| {
            interrupts::check();
            Mark { tenant: self.tenant, consumer: self.consumer, message_id, group: Some(self.group) }
        })
    }
}

pub enum Completion {
    /// A whole lease, which must still have so many messages.
    Lease {
        id: LeaseId,
        messages: i64,
    },
    Some(Vec<AckItem>),
}

/// A batch can have a message and its replay. Only the first of them is new.
pub fn which_are_new(tables: &Tables, marks: &Marks<'_>) -> Vec<bool> {
    let mut seen = HashSet::new();
    marks.iter().map(|mark| seen.insert(mark.message_id) && !process_once::is_marked(tables, mark)).collect()
}

/// Completes and marks the messages, or returns the error that must roll the handler's work back.
pub fn finish(tables: &Tables, begun_in: u64, mut marks: Marks<'_>, completion: &Completion) -> Result<()> {
    if transaction::full_id() != begun_in {
        return Err(error(ErrorKind::TransactionEnded, "the transaction of begin_once has ended before finish_once")
            .with_hint("Call both in one transaction, which the handler must neither commit nor roll back."));
    }
    if !complete(tables, marks.tenant, completion)? {
        return Err(error(ErrorKind::LeaseEnded, "the lease has ended, or does not have these messages")
            .with_hint("Roll back. Another worker may have the messages."));
    }
    // One order for all callers prevents deadlocks between batches.
    marks.message_ids.sort_unstable();
    marks.message_ids.dedup();
    if !marks.iter().all(|mark| process_once::mark_if_new(tables, mark)) {
        return Err(error(ErrorKind::ProcessedMeanwhile, "one of the messages has been processed already")
            .with_hint("Roll back, and begin again with begin_once."));
    }
    Ok(())
}

fn complete(tables: &Tables, tenant: TenantId, completion: &Completion) -> Result<bool> {
    Ok(match completion {
        Completion::Lease { id, messages } => lease::complete(tables, tenant, *id)? == *messages,
        Completion::Some(items) => {
            let answers = ack_batch::settle_batch_by_lease(tables, tenant, items)?;
            answers.iter().all(|answer| answer.result.success && !answer.result.noop)
        }
    })
}
