//! The SQL of the statements that run on a connection of the library's user.

use crate::backend::settlement::Acknowledgment;
use crate::backend::statement::{Members, Push, Statement};
use crate::errors::Error;
use crate::values::headers::Headers;
use serde::Serialize;
use serde_json::json;
use serde_json::value::RawValue;
use uuid::Uuid;

const COMPLETE_WITH_RESULT: &str = "SELECT (a.success AND NOT a.noop)::text FROM queen.ack_batch($1::json) a";

const RESULT: &str = "\
SELECT json_build_object(
           'state', r.state, 'outcome', r.outcome, 'result_text', r.result_text, 'result_error', r.result_error,
           'progress', r.progress, 'error', r.error, 'attempts', r.attempts, 'ended_by', r.ended_by,
           'enqueued_at', extract(epoch FROM r.enqueued_at), 'started_at', extract(epoch FROM r.started_at),
           'ended_at', extract(epoch FROM r.ended_at))::text
  FROM queen.job_result($1::json ->> 'queue', ($1::json ->> 'message_id')::uuid, $1::json ->> 'group') r";

const OPEN_FLOW: &str = "\
queen.open_flow($1::json ->> 'queue', ($1::json ->> 'body')::jsonb, coalesce($1::json ->> 'partition', 'Default'),
                       ($1::json ->> 'headers')::jsonb, $1::json ->> 'name', ($1::json ->> 'parent')::uuid,
                       $1::json ->> 'group')";

const FLOW_MEMBERS: &str = "\
SELECT coalesce(json_agg(json_build_array(m.message_id, to_jsonb(m) - 'result') ORDER BY m.ordinality), '[]')::text
  FROM queen.flow_members(($1::json ->> 'flow')::uuid) WITH ORDINALITY m";

const FLOW_STATE: &str = "\
SELECT coalesce((
    SELECT json_build_object(
               'name', f.name, 'queue', f.queue, 'parent_id', f.parent_id, 'state', f.state, 'unfinished', f.unfinished,
               'counts', f, 'created_at', extract(epoch FROM f.created_at),
               'sealed_at', extract(epoch FROM f.sealed_at), 'ended_at', extract(epoch FROM f.ended_at))::text
      FROM queen.flow_state(($1::json ->> 'flow')::uuid) f), 'null')";

impl Statement {
    /// Returns the SQL and its argument.
    pub(crate) fn sql(&self) -> Result<(String, String), Error> {
        let sql = match self {
            Self::Push(push) => return push_one(push),
            Self::PushMany(pushes) => return push_many(pushes),
            Self::Complete { partition_id, transaction_id, lease, result: result @ Some(_), .. } => {
                let members = json!({"transactionId": transaction_id, "partitionId": partition_id, "leaseId": lease});
                let acks = serde_json::to_string(&[Acknowledgment { members, result: result.as_ref() }]);
                return Ok((COMPLETE_WITH_RESULT.to_owned(), acks.map_err(Error::Encode)?));
            }
            Self::Complete { .. } => {
                "SELECT (a.success AND NOT a.noop)::text
                   FROM queen.ack(($1::json ->> 'partition_id')::uuid, $1::json ->> 'transaction_id',
                                  lease_id => ($1::json ->> 'lease')::uuid) a"
            }
            Self::FirstTime { .. } => {
                "SELECT queen.process_once($1::json ->> 'consumer', ($1::json ->> 'message_id')::uuid,
                                           consumer_group => $1::json ->> 'group')::text"
            }
            Self::CompleteEvents { .. } => {
                "SELECT (queen.ack_lease(($1::json ->> 'lease')::uuid) = ($1::json ->> 'events')::int)::text"
            }
            Self::CountNew { .. } => {
                "SELECT (count(*) FILTER (WHERE queen.process_once('event', id::uuid, (SELECT $1::json ->> 'group'))))::text
                   FROM json_array_elements_text($1::json -> 'ids') id"
            }
            Self::Cancel { .. } => "SELECT queen.cancel($1::json ->> 'queue', ($1::json ->> 'message_id')::uuid)",
            Self::State { .. } => "SELECT queen.job_state($1::json ->> 'queue', ($1::json ->> 'message_id')::uuid)",
            Self::Result { .. } => RESULT,
            Self::OpenFlow { members, .. } if *members == Members::default() => &format!("SELECT {OPEN_FLOW}::text"),
            Self::OpenFlow { members: Members { are_kept, may_fail }, .. } => &format!("SELECT queen.configure_flow({OPEN_FLOW}, {are_kept}, {})::text", !may_fail),
            Self::FlowMembers { .. } => FLOW_MEMBERS,
            Self::CancelFlow { .. } => "SELECT queen.cancel_flow(($1::json ->> 'flow')::uuid)::text",
            Self::SealFlow { .. } => "SELECT queen.seal_flow(($1::json ->> 'flow')::uuid)::text",
            Self::FlowState { .. } => FLOW_STATE,
            Self::Schedule { skips_if_unfinished, .. } => {
                let headers = if *skips_if_unfinished { r#", '{"x-skip-if-unfinished": true}'"# } else { "" };
                &format!("SELECT json_build_object('status', s.status, 'again_in', s.again_in,
                                          'until_run', date_part('epoch', s.next_run_at - clock_timestamp()))::text
                   FROM queen.keep_schedule($1::json #>> '{{claimant,worker}}', ($1::json #>> '{{claimant,is_start}}')::boolean,
                                            $1::json ->> 'queue', $1::json ->> 'name', $1::json ->> 'cron',
                                            ($1::json ->> 'body')::jsonb, coalesce($1::json ->> 'partition', 'Default'){headers}) s
                  WHERE (SELECT set_config('lock_timeout', '1s', true)) IS NOT NULL")
            }
            Self::Rows { sql, argument } => {
                return Ok((
                    format!("SELECT coalesce(json_agg(r.c), '[]')::text FROM ({sql}) r (c)"),
                    argument.clone(),
                ));
            }
        };
        Ok((sql.to_owned(), serde_json::to_string(self).map_err(Error::Encode)?))
    }
}

/// A job as an item of `queen.push_items`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Item<'a> {
    queue: &'a str,
    payload: &'a RawValue,
    partition: Option<&'a str>,
    transaction_id: Option<&'a str>,
    headers: Option<&'a Headers>,
    delay_seconds: Option<f64>,
    deliver_at: Option<String>,
    timer_key: Option<&'a str>,
    unique_until: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    flow_id: Option<Uuid>,
}

/// Returns the SQL and its argument.
fn push_one(push: &Push) -> Result<(String, String), Error> {
    let (call, items) = push_items(std::slice::from_ref(push))?;
    Ok((format!("SELECT message_id::text FROM {call}"), items))
}

fn push_many(pushes: &[Push]) -> Result<(String, String), Error> {
    let (call, items) = push_items(pushes)?;
    let ids = "coalesce(string_agg(message_id::text, ' ' ORDER BY ordinality), '')";
    Ok((format!("SELECT {ids} FROM {call} WITH ORDINALITY"), items))
}

pub(crate) fn push_items(pushes: &[Push]) -> Result<(String, String), Error> {
    let items = pushes.iter().map(|push| Item {
        queue: &push.queue,
        payload: &push.body,
        partition: push.partition.as_deref(),
        transaction_id: push.transaction_id.as_deref(),
        headers: Some(&push.headers).filter(|headers| !headers.is_empty()),
        delay_seconds: push.delay,
        deliver_at: push.deliver_at.map(time),
        timer_key: push.timer_key.as_deref(),
        unique_until: push.unique_until,
        flow_id: push.flow,
    });
    let items = serde_json::to_string(&items.collect::<Vec<_>>()).map_err(Error::Encode)?;
    // `jsonb` refuses the character NUL and half a surrogate pair, and keeps only the last of two equal keys.
    let has_nul = items.contains(r"\u0000") && items.replace(r"\\", "").contains(r"\u0000");
    let is_plain = !has_nul && !pushes.iter().any(|push| push.needs_jsonb);
    let argument = if is_plain { "$1" } else { "$1::text::jsonb::text" };
    Ok((format!("queen.push_items({argument})"), items))
}

/// Writes seconds since 1970 as a time. One after the year 9999 becomes the latest, which the database also refuses.
fn time(seconds: f64) -> String {
    jiff::Timestamp::from_microsecond((seconds * 1e6).round() as i64).unwrap_or(jiff::Timestamp::MAX).to_string()
}
