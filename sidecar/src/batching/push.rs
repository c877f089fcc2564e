//! Sends the pushes of several clients to PostgreSQL in one transaction.

use super::{Kind, Request, conflict_keys};
use crate::database::Statement;
use crate::http::caller::Caller;
use crate::json::push_string;
use crate::metrics::Operation;
use queen_core::request::PushItem;
use serde::Deserialize;
use std::fmt::Write;

pub struct Push;

#[derive(Deserialize, Clone, Debug)]
#[serde(rename_all = "camelCase")]
pub struct Pushed {
    /// Id of the pushed message or, if the push was a duplicate, of the message that was stored first.
    pub message_id: String,
    pub offset: i64,
    #[serde(default)]
    pub duplicate: bool,
}

impl Kind for Push {
    type Answer = Vec<Pushed>;
    const STATEMENT: Statement = "SELECT queen.push_batch_json($1)";
    const OPERATION: Operation = Operation::Push;

    fn split(result: &str, requests: &[&Request]) -> serde_json::Result<Vec<Vec<Pushed>>> {
        let mut pushed = serde_json::from_str::<Vec<Pushed>>(result)?.into_iter();
        Ok(requests.iter().map(|request| pushed.by_ref().take(request.items).collect()).collect())
    }
}

impl Push {
    /// Creates a push request from messages that were already validated.
    pub fn request(caller: &Caller, items: &[PushItem<'_>]) -> Request {
        let mut json = String::new();
        for item in items {
            append(&mut json, item, caller.subject.as_deref());
        }
        let conflict_keys = conflict_keys(items.iter().map(|item| (caller.tenant, &item.queue, &item.partition)));
        Request { scope: caller.scope(), conflict_keys, items: items.len(), json, _memory: caller.body_memory.clone() }
    }
}

fn append(json: &mut String, item: &PushItem<'_>, producer: Option<&str>) {
    json.push_str(if json.is_empty() { "{\"queue\":" } else { ",{\"queue\":" });
    push_string(json, &item.queue);
    json.push_str(",\"partition\":");
    push_string(json, &item.partition);
    if let Some(id) = &item.transaction_id {
        json.push_str(",\"transactionId\":");
        push_string(json, id);
    }
    if let Some(producer) = producer {
        json.push_str(",\"producer\":");
        push_string(json, producer);
    }
    if let Some(headers) = item.headers {
        _ = write!(json, ",\"headers\":{headers}");
    }
    _ = write!(json, ",\"payload\":{}}}", item.payload);
}
