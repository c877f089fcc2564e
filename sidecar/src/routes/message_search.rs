//! `/api/v1/messages/…`: searches for messages, waits for new ones, and shows a message's history.

use super::context::{Context, HandlerResult, json};
use super::message_list::MessageList;
use crate::database::{Param, Statement};
use crate::error::{CallError, Problem};
use crate::http::{ids, json_body};
use axum::extract::Path;
use axum::http::StatusCode;
use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Map, Value};
use std::time::Duration;
use tokio::time::Instant;

const SEARCH: Statement = "SELECT json_build_object('partitionIds', s.partition_ids, 'offsets', s.offsets, 'next', s.next, \
     'searched', json_build_object('messages', s.searched, 'back', s.back, 'complete', s.next IS NULL))::text \
     FROM queen.search_messages(queen.payload_filter($1::text), $2, $3, $4::text::timestamptz, $5::text::timestamptz, $6, $7, $8, redacted => $9) s";
/// Finds a queue's new messages. The JSON field `milliseconds` is the query's execution time inside PostgreSQL.
const TAIL: Statement = "SELECT json_build_object('partitionIds', t.partition_ids, 'offsets', t.offsets, 'next', t.next, 'skipped', t.skipped, \
         'milliseconds', (extract(epoch FROM clock_timestamp() - statement_timestamp()) * 1000)::int)::text \
     FROM queen.tail_messages($1, $2, $3, $4) t";
const FIND: Statement = "SELECT json_build_object('complete', f.complete, 'messages', ( \
         SELECT coalesce(json_agg(json_build_object( \
                    'queue', m.queue, 'partition', m.partition, 'partitionId', m.partition_id, 'offset', m.\"offset\", \
                    'transactionId', m.transaction_id, 'messageId', m.message_id, 'createdAt', m.created_at) \
                    ORDER BY m.page_cursor COLLATE \"C\" DESC), '[]') \
           FROM queen.messages_at(f.partition_ids, f.offsets, jsonb_payload => false, max_payload_bytes => 0) m))::text \
     FROM queen.find_messages($1, $2) f";
const LIFE: Statement = "SELECT l::text FROM queen.message_life($1, $2, $3) l WHERE l IS NOT NULL";
const KEY_HISTORY: Statement = "SELECT h::text FROM queen.key_history($1, $2, $3, $4, $5) h WHERE h IS NOT NULL";

pub const RECORD_REVEAL: Statement = "SELECT queen.record_reveal($1, $2)::text";
/// Returns a message's payload byte for byte or, if decryption fails, the encrypted payload as a JSON string.
const PAYLOAD: Statement = r#"
    SELECT '{"payload":' || CASE WHEN m.is_encrypted THEN to_json(m.payload_text)::text ELSE m.payload_text END || '}'
      FROM queen.messages_at(ARRAY[$1], ARRAY[$2], jsonb_payload => false) m"#;

/// Maximum time that a request can wait for new messages.
const MAX_WAIT: Duration = Duration::from_secs(30);
/// Polling for new messages is throttled only if the query takes at least this long.
const FAST_QUERY: Duration = Duration::from_millis(20);
const NO_MESSAGE: &str = "there is no such message";
/// Number of messages in the first response of `GET /api/v1/messages/tail`.
const FIRST_MESSAGES: i32 = 20;

/// The result of a search: each matching message's partition and offset, and other fields to pass on to the client.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Found {
    partition_ids: Vec<String>,
    offsets: Vec<i64>,
    #[serde(flatten)]
    rest: Map<String, Value>,
}

impl Found {
    /// Responds with the found messages in the format of `GET /api/v1/messages`, plus the JSON fields in `self.rest`.
    async fn respond(self, context: &Context, queue: Option<String>) -> HandlerResult {
        let limit = self.offsets.len() as i64;
        let (partitions, offsets) = (Some(self.partition_ids), Some(self.offsets));
        let list = MessageList { queue, limit, partitions, offsets, ..MessageList::default() };
        let mut body = list.query(context).await?;
        // Append the fields in `self.rest` to the response as text, because parsing its JSON could alter payloads.
        body.pop();
        body.push(',');
        body.push_str(&Value::Object(self.rest).to_string()[1..]);
        Ok(json(StatusCode::OK, body))
    }
}

/// Responds with the newest messages that match the SQL/JSON path expression `condition`.
pub async fn search(
    context: &Context,
    condition: &str,
    [queue, partition, status, from, to, after]: [&Option<String>; 6],
) -> HandlerResult {
    let (limit, _) = context.page(200);
    let is_redacted = context.is_redacted()?;
    let params: [Param<'_>; 9] = [&condition, queue, partition, from, to, status, after, &limit, &is_redacted];
    context.read::<Found>(SEARCH, &params).await.map_err(explain_syntax)?.respond(context, queue.clone()).await
}

/// Adds an example to PostgreSQL's complaint about a JSON path, which names only the place.
fn explain_syntax(error: CallError) -> Problem {
    match &error {
        CallError::Refused { state, message } if state == "42601" => {
            Problem::bad_request(format!("the filter must be a JSON path, such as $.order == 1040: {message}"))
        }
        _ => error.into(),
    }
}

pub async fn find(context: Context) -> HandlerResult {
    let id = context.text("id").ok_or_else(|| Problem::bad_request("id is required"))?;
    context.query(FIND, &[&id, &context.text("queue")]).await
}

pub async fn life(context: Context) -> HandlerResult {
    let missing = || Problem::bad_request("partitionId and offset are required");
    let partition = context.id("partitionId")?.ok_or_else(missing)?;
    let offset = context.number::<i64>("offset")?.ok_or_else(missing)?;
    context.find(LIFE, &[&partition, &offset, &context.is_redacted()?], NO_MESSAGE).await
}

pub async fn key_history(context: Context, Path(queue): Path<String>) -> HandlerResult {
    let partition = context.text("partition").ok_or_else(|| Problem::bad_request("partition is required"))?;
    let (after, limit) = (context.number::<i64>("after")?, context.number::<i32>("limit")?);
    let params: [Param<'_>; 5] = [&queue, &partition, &after, &limit, &context.is_redacted()?];
    context.find(KEY_HISTORY, &params, "the queue has no such key, or retention has removed it").await
}

/// Responds with a message's unredacted payload, and records the access in the audit log.
pub async fn reveal(context: Context, body: Bytes) -> HandlerResult {
    let [partition, offset] = json_body::strict_object(&body, &["partitionId", "offset"])?;
    let partition = json_body::string(partition, "partitionId")?.as_deref().and_then(ids::parse);
    let (Some(partition), Some(offset)) = (partition, super::inputs::integer::<i64>(offset, "offset")?) else {
        return Err(Problem::bad_body("partitionId must be a UUID, and offset an integer"));
    };
    let response = context.find(PAYLOAD, &[&partition, &offset], NO_MESSAGE).await?;
    context.change(RECORD_REVEAL, &[&partition, &offset]).await?;
    Ok(response)
}

/// Responds with the messages that were added to a queue since the client's previous request. If there are no new
/// messages, waits until a push to the queue commits.
pub async fn tail(context: Context) -> HandlerResult {
    let queue = context.text("queue").ok_or_else(|| Problem::bad_request("queue is required"))?;
    let (partition, after) = (context.text("partition"), context.text("after"));
    let wait = Duration::from_secs(context.number("wait")?.unwrap_or(0)).min(MAX_WAIT);
    let limit = if after.is_none() { FIRST_MESSAGES } else { context.limit()? };
    let deadline = Instant::now() + wait;
    // Listen for committed pushes before querying the queue, so that no new message is missed.
    let mut commits = context.app.pops.commits(context.caller.tenant, &queue);
    loop {
        let mut found = context.read::<Found>(TAIL, &[&queue, &partition, &after, &limit]).await?;
        let took = found.rest.remove("milliseconds").and_then(|took| took.as_u64()).map(Duration::from_millis);
        // Checking for new messages can be slow, because it reads all active partitions. After a slow query,
        // pause nine times as long as it took, to limit the load on PostgreSQL.
        let next_query = Instant::now() + took.filter(|took| *took >= FAST_QUERY).unwrap_or_default() * 9;
        if after.is_none() || !found.offsets.is_empty() || !commits.next(next_query, deadline).await {
            let next_in = next_query.saturating_duration_since(Instant::now());
            found.rest.insert("nextIn".to_owned(), (next_in.as_millis() as u64).into());
            return found.respond(&context, Some(queue)).await;
        }
    }
}
