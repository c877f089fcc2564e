//! The SQL of the statements that run on a connection of the library's user.

use super::acknowledgment::Acknowledgment;
use crate::error::Error;
use crate::push_item;
use crate::statement::{Members, Statement};
use serde_json::json;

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
            Self::Push(push) => return push_item::sql(push),
            Self::PushMany(pushes) => return push_item::sql_for_many(pushes),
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
            Self::OpenFlow { members: Members::Counted, .. } => &format!("SELECT {OPEN_FLOW}::text"),
Self::OpenFlow { members, .. } => &format!("SELECT queen.configure_flow({OPEN_FLOW}, true, {})::text", *members == Members::Required),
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
