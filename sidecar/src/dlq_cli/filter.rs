//! Command-line options that select dead letters.

use crate::database::dead_letters::{GROUP, HAS_QUEUE};
use crate::database::versions::behaves_like_0_0_1;
use crate::dlq_cli::outcome::Failure;
use crate::dlq_cli::session::Session;
use clap::Args;
use serde::Serialize;
use serde_json::Value;

#[derive(Args, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Filter {
    /// Select only dead letters of this queue
    #[arg(long)]
    pub queue: Option<String>,
    /// Select only dead letters of this consumer group
    #[arg(long = "group", value_name = "GROUP")]
    pub consumer_group: Option<String>,
    /// Select only dead letters of this class: transient, permanent, poison, malformed, expired, policy, unknown
    #[arg(long)]
    pub class: Option<String>,
    /// Select only dead letters with this error code
    #[arg(long)]
    pub code: Option<String>,
    /// Select only dead letters with this fingerprint, which is the same for equal failures
    #[arg(long)]
    pub fingerprint: Option<String>,
    /// Select only dead letters that failed at this time or later
    #[arg(long, value_name = "TIME")]
    pub from: Option<String>,
    /// Select only dead letters that failed before this time
    #[arg(long, value_name = "TIME")]
    pub to: Option<String>,
}

/// A filter for commands that change dead letters.
#[derive(Args, Serialize)]
pub struct Selection {
    #[command(flatten)]
    #[serde(flatten)]
    pub filter: Filter,
    /// Select only dead letters whose payload has a match for this JSON path
    #[arg(long = "match", value_name = "JSONPATH")]
    payload: Option<String>,
}

impl Selection {
    /// Returns the filter as JSON for `queen.dlq_plan` and `queen.dlq_discard`, or `None` if no filter option is set.
    pub fn json(&self) -> Option<Value> {
        let mut filter = serde_json::to_value(self).unwrap_or_default();
        let options = filter.as_object_mut()?;
        options.retain(|_, value| !value.is_null());
        (!options.is_empty()).then_some(filter)
    }
}

/// Returns an error if the queue or its consumer group does not exist. A command that finds no dead letters calls this
/// function to detect a misspelt queue or group name.
pub async fn check_names(db: &Session, queue: &Option<String>, group: &Option<String>) -> Result<(), Failure> {
    let Some(queue) = queue else { return Ok(()) };
    if db.call(HAS_QUEUE, &[&queue]).await? != true {
        return Err(Failure::not_found(format!("there is no queue {queue}")));
    }
    match group {
        Some(group) => find_group(db, queue, group).await.map(drop),
        None => Ok(()),
    }
}

/// Like [`check_names`], for a command that only reads. With the behaviour of release 0.0.1, an unknown name is only a
/// warning, and the command prints its empty result.
pub async fn check_listed_names(db: &Session, queue: &Option<String>, group: &Option<String>) -> Result<(), Failure> {
    match check_names(db, queue, group).await {
        Err(failure) if failure.is_not_found() && behaves_like_0_0_1(&db.client).await? => {
            failure.warn();
            Ok(())
        }
        result => result,
    }
}

/// Returns a JSON object that tells whether a consumer group of a queue is paused. Returns an error if the queue has no
/// consumer group with the given name.
pub async fn find_group(db: &Session, queue: &str, group: &str) -> Result<Value, Failure> {
    let found = db.call(GROUP, &[&queue, &group]).await?;
    if found.is_null() {
        return Err(Failure::not_found(format!("queue {queue} has no consumer group {group}")));
    }
    Ok(found)
}
