//! Sends the acknowledgments of several clients to PostgreSQL in one transaction.

use super::{Kind, Request, conflict_keys};
use crate::database::Statement;
use crate::http::scope::Scope;
use crate::json;
use crate::metrics::Operation;
use queen_core::request::AckItem;
use serde_json::value::RawValue;

pub struct Ack;

impl Kind for Ack {
    type Answer = Box<RawValue>;
    const STATEMENT: Statement = "SELECT queen.ack_many_json($1)";
    const OPERATION: Operation = Operation::Ack;

    fn split(result: &str, _: &[&Request]) -> serde_json::Result<Vec<Box<RawValue>>> {
        serde_json::from_str(result)
    }
}

impl Ack {
    /// Creates a request from a client's acknowledgments, given both as a JSON array (`json`) and parsed (`items`).
    pub fn request(scope: Scope, group: &str, json: &str, items: &[AckItem]) -> Request {
        let partition = |item: &AckItem| item.partition_id.as_deref().map(str::to_ascii_lowercase);
        let conflict_keys = conflict_keys(items.iter().map(|item| (scope.tenant, group, partition(item))));
        let request = format!(r#"{{"consumerGroup":{},"acknowledgments":{json}}}"#, json::string(group));
        Request { scope, conflict_keys, items: items.len(), json: request, _memory: None }
    }
}
