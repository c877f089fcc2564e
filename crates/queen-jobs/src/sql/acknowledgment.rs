//! A settlement as an item of `queen.ack_batch`.

use crate::backend::MessageKey;
use crate::policy::{MAX_PAUSE, Settlement};
use crate::returned::Returned;
use serde::Serialize;
use serde_json::json;
use std::time::Duration;

/// PostgreSQL refuses to extract a part of JSON that contains the character NUL.
pub(super) fn text(text: &str) -> serde_json::Value {
    text.replace('\0', "\u{fffd}").into()
}

/// An item of `queen.ack_batch`. The result is no [`serde_json::Value`], which would round its large numbers.
#[derive(Serialize)]
pub(super) struct Acknowledgment<'a> {
    #[serde(flatten)]
    pub members: serde_json::Value,
    #[serde(flatten)]
    pub result: Option<&'a Returned>,
}

/// Returns the items for the events of a batch after its first.
pub(super) fn of_others(ended: &(MessageKey, Settlement)) -> impl Iterator<Item = Acknowledgment<'_>> {
    ended.0.others().iter().map(|other| {
        let mut ack = acknowledgment(ended);
        ack.members["partitionId"] = json!(other.partition_id);
        ack.members["transactionId"] = json!(other.transaction_id);
        ack
    })
}

pub(super) fn acknowledgment((key, settlement): &(MessageKey, Settlement)) -> Acknowledgment<'_> {
    let mut ack = json!({
        "transactionId": key.transaction_id, "partitionId": key.partition_id, "leaseId": key.lease,
    });
    let mut set = |name: &str, value: serde_json::Value| ack[name] = value;
    let seconds = |pause: &Duration| serde_json::Value::from((*pause).min(MAX_PAUSE).as_secs_f64());
    match settlement.for_broker() {
        Settlement::Completed | Settlement::Committed | Settlement::CompletedByHandler(_) => {}
        Settlement::Retried { after, error, job, traceback } => {
            set("job", text(job));
            set("traceback", traceback.as_deref().map(text).into());
            set("status", "failed".into());
            set("delay", seconds(after));
            set("error", text(error));
        }
        Settlement::Deferred { after, reason } => {
            set("status", "retry".into());
            set("delay", seconds(after));
            set("error", text(reason));
            // With a reason, this is no deferral, and the events of a batch come one by one.
            if matches!(settlement, Settlement::CompletedByHandler(_)) {
                set("reason", "undone".into());
            }
        }
        Settlement::Split { error } => {
            set("status", "retry".into());
            set("error", text(error));
        }
        Settlement::Released { after }
        | Settlement::LeftToOthers { after, .. }
        | Settlement::BatchRepeated { after, .. } => {
            set("status", "release".into());
            if !after.is_zero() {
                set("delay", seconds(after));
            }
        }
        Settlement::Dead(death) => {
            set("job", text(&death.job));
            set("traceback", death.traceback.as_deref().map(text).into());
            set("status", "failed".into());
            set("error", text(&death.reason));
            set("class", death.class.into());
            set("code", death.code.into());
            set("reason", death.reason.replace('\0', " ").into());
        }
    }
    Acknowledgment {
        members: ack,
        result: key.progress.result().filter(|_| matches!(settlement, Settlement::Completed)),
    }
}
