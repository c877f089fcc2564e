//! `/api/v1/resources/…`: counts of stored messages, by queue or by the queue labels `namespace` and `task`.

use super::activity::per_second;
use super::context::{Context, HandlerResult, json, ok};
use super::counts::{self, DEPTH, QUEUE};
use crate::database::Statement;
use crate::error::Problem;
use crate::iso_time;
use crate::json::{merge, rows};
use crate::metrics::minutes::this_minute;
use crate::metrics::tally::Tally;
use crate::samples;
use axum::extract::Path;
use axum::http::StatusCode;
use queen_core::rights::Right;
use serde_json::{Value, json as value};

/// Maximum number of partitions on one page of a queue's status.
const MAX_PARTITIONS_PER_PAGE: i32 = 200;
const STATUS: Statement = "SELECT queen.queue_status($1, $2, CASE $3 WHEN 'name' THEN 'name' ELSE 'lag' END, $4, $5, $6::text::int, $7::text::int)::text";
const FIND: Statement = "SELECT queen.find_names($1)::text";
const DROP: Statement = "SELECT queen.drop_queue($1)::text";

/// Responds with the counts of stored messages, added up over queues with the same `namespace` or `task` label.
pub async fn sums(context: Context, key: &str) -> HandlerResult {
    Ok(ok(&value!({ key: context.sample(samples::COUNTS, &[]).await?.result[key] })))
}

pub async fn queues(context: Context) -> HandlerResult {
    Ok(ok(&context.sample(samples::QUEUES, &[]).await?.result))
}

pub async fn queue(context: Context, Path(queue): Path<String>) -> HandlerResult {
    let mut page = counts::page(&context, QUEUE, &[Some(queue)]).await?;
    let queues = context.sample(samples::QUEUES, &[]).await?;
    let queue = page["queue"].take();
    let stored = rows(&queues.result, "queues").iter().find(|stored| stored["id"] == queue["id"]);
    let stored = stored.unwrap_or(&Value::Null);
    page["retainedBytes"] = stored["retainedBytes"].as_i64().unwrap_or(0).into();
    page["segments"] = value!({
        "segments": stored["segments"]["segments"].as_i64().unwrap_or(0), "messages": page["totals"]["total"],
    });
    Ok(ok(&merge(page, queue)))
}

/// Responds with the number of messages that a consumer group still has to process.
pub async fn depth(context: Context, Path(queue): Path<String>) -> HandlerResult {
    let group = context.text("group");
    context.require_grant(Right::Consume, Some(&queue), group.as_deref()).await?;
    let page = counts::page(&context, DEPTH, &[Some(queue), group]).await?;
    // Write the queue's totals before its partitions, because client scripts read the first JSON key `pending` as the
    // backlog of the whole queue.
    let totals = page["totals"].to_string();
    let totals = totals.trim_end_matches('}');
    let body = format!("{totals},\"partitions\":{},\"next\":{}}}", page["partitions"], page["next"]);
    Ok(json(StatusCode::OK, body))
}

/// Responds with a queue's consumer groups, and with one group's lag in each partition. If the request names no
/// `group`, shows the consumer group that is furthest behind.
pub async fn partitions(context: Context, Path(queue): Path<String>) -> HandlerResult {
    let order = context.text("order").unwrap_or_else(|| "behind".to_owned());
    if !["behind", "name"].contains(&order.as_str()) {
        return Err(Problem::bad_request("the parameter order must have the value behind or name"));
    }
    let limit = context.number::<i32>("limit")?.unwrap_or(50).min(MAX_PARTITIONS_PER_PAGE);
    let band = context.number::<i32>("band")?.map(|band| band.to_string());
    let [group, prefix, after] = ["group", "prefix", "after"].map(|name| context.text(name));
    let params = [Some(queue), group, Some(order), prefix, after, Some(limit.to_string()), band];
    Ok(ok(&context.sample(STATUS, &params).await?.result))
}

/// Responds with the queues, consumer groups and partitions whose names begin with `prefix`.
pub async fn find(context: Context) -> HandlerResult {
    context.query(FIND, &[&context.text("prefix").unwrap_or_default()]).await
}

pub async fn overview(context: Context) -> HandlerResult {
    let last = this_minute() - 1;
    let minutes = context.app.metrics.minutes.get(Some(context.caller.tenant), last..=last);
    let total = minutes.first().map_or_else(Tally::default, |minute| minute.total);
    let sample = context.sample(samples::COUNTS, &[]).await?;
    let more = value!({
        "throughput": {
            "ingestedPerSecond": per_second(total.push_messages),
            "processedPerSecond": per_second(total.ack_success),
        },
        "timestamp": iso_time::now(),
        "statsAge": sample.age_seconds(),
    });
    Ok(ok(&merge(sample.result["overview"].clone(), more)))
}

pub async fn drop_queue(context: Context, Path(queue): Path<String>) -> HandlerResult {
    let existed = context.change(DROP, &[&queue]).await?;
    let mut body = value!({ "deleted": existed, "queue": queue, "existed": existed });
    if existed == false {
        body["message"] = "Queue not found, nothing was deleted".into();
    }
    Ok(ok(&body))
}
