//! The first and the last statement of the transaction of `once`.

use super::transaction_id::{TransactionId, server};
use crate::context::Context;
use crate::error::Error;
use crate::once_transaction::Query;
use crate::returned::Returned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use uuid::Uuid;

const BEGIN: &str = concat!(
    "SELECT (queen.begin_once(a.consumer, a.ids, a.group)::jsonb || jsonb_build_object('server', ",
    server!(),
    "))::text FROM json_to_record($1::json) a (consumer text, ids uuid[], \"group\" text)"
);

const FINISH: &str = "\
SELECT queen.finish_once(a.transaction, a.consumer, a.ids, a.group, a.lease, a.messages, a.acks::json)::text
  FROM json_to_record($1::json) a (transaction text, consumer text, ids uuid[], \"group\" text, lease uuid, messages int,
                                   acks text)";

/// The result of [`BEGIN`].
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Begun {
    #[serde(flatten)]
    pub id: TransactionId,
    pub is_new: Vec<bool>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Completion<'a> {
    partition_id: Uuid,
    transaction_id: &'a str,
    lease_id: Uuid,
    #[serde(flatten)]
    result: Option<&'a Returned>,
}

pub(super) fn begin(context: &Context) -> Query {
    let argument = json!({"consumer": context.consumer(), "ids": context.first_ids(), "group": context.group()});
    Query { sql: BEGIN, argument: argument.to_string(), has_data: false }
}

/// A worker with `once` gives each job a lease of its own, so only a result needs to name its message.
pub(super) fn finish(context: &Context, transaction: &str, new_ids: &[Uuid]) -> Result<Query, Error> {
    let message = context.message();
    let result = context.delivery().result().filter(|_| !new_ids.is_empty());
    let completion = Completion {
        partition_id: message.partition_id,
        transaction_id: &message.transaction_id,
        lease_id: message.lease,
        result,
    };
    let acks = result.map(|_| serde_json::to_string(&[completion])).transpose().map_err(Error::Encode)?;
    let argument = json!({
        "transaction": transaction, "consumer": context.consumer(), "ids": new_ids, "group": context.group(),
        "lease": message.lease, "messages": 1 + message.others().len(), "acks": acks,
    });
    Ok(Query { sql: FINISH, argument: argument.to_string(), has_data: result.is_some() })
}
