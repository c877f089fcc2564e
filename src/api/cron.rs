//! SQL functions that declare, remove and run schedules.

use crate::api::arguments;
use crate::api::push::{null_payload, report_missing_workers};
use crate::broker::produce::cron;
use crate::broker::produce::message::Push;
use crate::broker::produce::push::checked;
use crate::broker::rights;
use crate::error::{ErrorKind, Result, error};
use crate::pg::calls::function_arguments::{Jsonb, arguments};
use crate::pg::calls::function_call::Call;
use crate::pg::process::report;
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::settings;
use crate::tables::produce::cron::Key;
use pgrx::pg_sys::Datum;
use queen_core::headers::Headers;
use queen_core::jobs::cron::{Cron, SKIP_IF_UNFINISHED, check_name, warning};
use queen_core::names;
use queen_core::names::DEFAULT_PARTITION;
use queen_core::options::Interface;
use queen_core::request::PushItem;

arguments! {
    pub struct ScheduleArguments<'a> {
        queue: &'a str,
        name: &'a str,
        cron: &'a str,
        payload: Option<Jsonb<'a>>,
        partition: Option<&'a str>,
        headers: Option<Jsonb<'a>>,
        runs: Option<i32>,
    }
}

/// Checks the arguments of a schedule, and returns its message and its times.
pub fn read_schedule<'a>(
    tables: &Tables,
    queue: &'a str,
    name: &str,
    cron: &str,
    payload: Option<Jsonb<'a>>,
    partition: Option<&'a str>,
    headers: Option<Jsonb<'a>>,
) -> Result<(Push<'a>, Cron)> {
    check_name(name)?;
    let times = Cron::parse(cron)?;
    let Jsonb(payload) = payload.ok_or_else(|| null_payload("payload"))?;
    let item = PushItem {
        headers: headers.map(|Jsonb(headers)| headers),
        ..PushItem::new(queue, partition.unwrap_or(DEFAULT_PARTITION), payload)
    };
    let skips = item.headers.and_then(Headers::parse).and_then(|headers| headers.get(SKIP_IF_UNFINISHED));
    if skips.is_some_and(|value| !matches!(value.as_str(), "true" | "false" | "null")) {
        let problem = format!("the header {SKIP_IF_UNFINISHED} must be true or false");
        return Err(error(ErrorKind::InvalidArgument, problem));
    }
    Ok((checked(tables, settings::tenant()?, item, Interface::Sql)?, times))
}

/// Tells the caller why a schedule may not run as expected.
pub fn advise(times: &Cron) {
    if let Some(warning) = warning(times) {
        report::warning!("{warning}");
    }
    report_missing_workers();
}

pub fn schedule(call: &Call, args: ScheduleArguments<'_>) -> Result<Datum> {
    let ScheduleArguments { queue, name, cron, payload, partition, headers, runs } = args;
    let tables = Tables::default();
    let (push, times) = read_schedule(&tables, queue, name, cron, payload, partition, headers)?;
    times.check_is_clear()?;
    arguments::at_least_one(runs, "runs", 1)?;
    let (status, next_run_at) = cron::declare(&tables, &push, name, &times, runs)?;
    advise(&times);
    let mut rows = call.rows();
    rows.put(&[Value::Text(status.as_str()), Value::Time(next_run_at)]);
    rows.done()
}

arguments! {
    pub struct NameArguments<'a> {
        queue: &'a str,
        name: &'a str,
    }
}

fn key<'a>(args: &NameArguments<'a>) -> Result<Key<'a>> {
    names::check_queue(args.queue)?;
    rights::require_push(args.queue)?;
    check_name(args.name)?;
    Ok(Key { tenant: settings::tenant()?, queue: args.queue, name: args.name })
}

pub fn unschedule(call: &Call, args: NameArguments<'_>) -> Result<Datum> {
    Ok(call.value(Value::Bool(cron::remove(key(&args)?))))
}

pub fn run_schedule(call: &Call, args: NameArguments<'_>) -> Result<Datum> {
    let message_id = cron::run_now(&Tables::default(), key(&args)?)?;
    Ok(message_id.map_or_else(|| call.null(), |id| call.value(id.into())))
}
