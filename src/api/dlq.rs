//! SQL functions that list and count dead letters.

use crate::api::arguments;
use crate::api::payloads::{PayloadArguments, Payloads};
use crate::broker::dead_letters::view::{PayloadReader, Redaction};
use crate::broker::rights::{self, operate};
use crate::error::{ErrorKind, Result, error};
use crate::pg::calls::function_arguments::arguments;
use crate::pg::calls::function_call::Call;
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::settings;
use crate::tables::dead_letters::dead_letter::{self, Listed, Page};
use crate::tables::dead_letters::dead_letter_filter::{BLOCKING, Filter, STATUSES};
use crate::tables::dead_letters::{blocked_key, dead_letter_record, dlq_tally};
use crate::tables::groups::subscription;
use crate::tables::queues::queue;
use pgrx::pg_sys::Datum;
use queen_core::failure::classify::Class;
use queen_core::names;
use queen_core::types::{DeadLetterId, PartitionId, Timestamp};

fn return_rows(call: &Call, records: &Listed, redaction: Redaction, mut payloads: Payloads) -> Result<Datum> {
    let mut reader = PayloadReader::new(redaction);
    let mut rows = call.rows();
    records.each(|mut record| {
        let (record, payload) = reader.show(&mut record)?;
        let headers = record.headers.as_deref().and_then(|h| std::str::from_utf8(h).ok());
        let columns = payloads.columns(&payload.text);
        rows.put(&record.row(columns, headers, payload.is_encrypted, &record.page_cursor()));
        Ok(true)
    })?;
    rows.done()
}

arguments! {
    pub struct DlqArguments<'a> {
        queue: Option<&'a str>,
        consumer_group: Option<&'a str>,
        max_rows: Option<i32>,
        skip: Option<i32>,
        partition_id: Option<PartitionId>,
        transaction_id: Option<&'a str>,
    }
}

arguments! {
    pub struct MoreDlqArguments {
        ids: Option<Vec<DeadLetterId>>,
        redacted: Option<bool>,
    }
}

pub fn dlq(
    call: &Call,
    (args, payloads, more): (DlqArguments<'_>, PayloadArguments, MoreDlqArguments),
) -> Result<Datum> {
    operate::require_manage(args.queue, args.consumer_group)?;
    let page = Page {
        limit: arguments::not_negative(args.max_rows, "max_rows", 100)?,
        skip: arguments::not_negative(args.skip, "skip", 0)?,
        ..Page::default()
    };
    let filter = Filter { queue: args.queue, group: args.consumer_group, ..Filter::default() };
    let tenant = settings::tenant()?;
    let records = match (args.partition_id, args.transaction_id, more.ids) {
        (None, None, None) => dead_letter::list(tenant, &filter, &page),
        (partition_id, transaction_id, ids) => {
            dead_letter::at(tenant, partition_id, transaction_id, ids.as_deref(), &filter, &page)
        }
    };
    return_rows(call, &records, redaction(more.redacted), Payloads::new(&payloads)?)
}

arguments! {
    pub struct FilterArguments<'a> {
        queue: Option<&'a str>,
        consumer_group: Option<&'a str>,
        failure_class: Option<&'a str>,
        error_code: Option<&'a str>,
        fingerprint: Option<&'a str>,
        status: Option<&'a str>,
    }
}

impl<'a> FilterArguments<'a> {
    fn check(&self) -> Result<Filter<'a>> {
        operate::require_manage(self.queue, self.consumer_group)?;
        if self.failure_class.is_some_and(|class| Class::parse(class).is_none()) {
            let allowed = Class::ALL.map(Class::as_str).join(", ");
            return Err(error(ErrorKind::InvalidArgument, format!("failure_class must be one of {allowed}")));
        }
        if self.status.is_some_and(|status| status != "all" && status != BLOCKING && !STATUSES.contains(&status)) {
            let allowed = STATUSES.join(", ");
            return Err(error(ErrorKind::InvalidArgument, format!("status must be one of {allowed}, all, {BLOCKING}")));
        }
        Ok(Filter {
            queue: self.queue,
            group: self.consumer_group,
            class: self.failure_class,
            code: self.error_code,
            fingerprint: self.fingerprint,
            status: self.status,
        })
    }
}

arguments! {
    pub struct PageArguments<'a> {
        from: Option<Timestamp>,
        to: Option<Timestamp>,
        after: Option<&'a str>,
        max_rows: Option<i32>,
        pub(super) redacted: Option<bool>,
    }
}

impl PageArguments<'_> {
    pub(super) fn limit(&self) -> Result<i32> {
        arguments::not_negative(self.max_rows, "max_rows", 100)
    }
}

pub(super) fn redaction(redacted: Option<bool>) -> Redaction {
    if redacted.unwrap_or(false) { Redaction::Always } else { Redaction::ByPrivilege }
}

pub(super) fn list(filter: &FilterArguments<'_>, page: &PageArguments<'_>, partition: Option<&str>) -> Result<Listed> {
    let after = match page.after {
        None | Some("") => None,
        Some(text) => Some(dead_letter_record::parse_page_cursor(text).ok_or_else(|| {
            error(ErrorKind::InvalidArgument, "the argument \"after\" must be the page_cursor of a listed dead letter")
        })?),
    };
    let (from, to) = (page.from, page.to);
    let page = Page { from, to, after, limit: page.limit()?, skip: 0 };
    let (tenant, filter) = (settings::tenant()?, filter.check()?);
    Ok(match partition {
        Some(partition) => dead_letter::list_of_key(tenant, partition, &filter, &page),
        None => dead_letter::list(tenant, &filter, &page),
    })
}

arguments! {
    pub struct KeyArguments<'a> {
        partition: Option<&'a str>,
    }
}

pub fn dlq_list_v2(
    call: &Call,
    (filter, page, key): (FilterArguments<'_>, PageArguments<'_>, KeyArguments<'_>),
) -> Result<Datum> {
    return_rows(call, &list(&filter, &page, key.partition)?, redaction(page.redacted), Payloads::unlimited(None))
}

pub fn dlq_count(call: &Call, filter: FilterArguments<'_>) -> Result<Datum> {
    let kinds = dlq_tally::kinds(settings::tenant()?, &filter.check()?);
    if filter.status == Some(BLOCKING) {
        return Ok(call.value(Value::Int8(blocked_key::count_dead_letters(&kinds.found))));
    }
    Ok(call.value(Value::Int8(kinds.found.iter().map(|kind| kind.count).sum())))
}

arguments! {
    pub struct BlockedKeysArguments<'a> {
        queue: &'a str,
        consumer_group: Option<&'a str>,
    }
}

pub fn count_blocked_keys(call: &Call, args: BlockedKeysArguments<'_>) -> Result<Datum> {
    names::check_queue(args.queue)?;
    let (tables, tenant, name) = (Tables::default(), settings::tenant()?, arguments::group(args.consumer_group)?);
    rights::require_consume(args.queue, name)?;
    let group =
        queue::find(&tables, tenant, args.queue)?.and_then(|queue| subscription::find(&tables, queue.qid, name));
    Ok(call.value(Value::Int8(group.map_or(0, |group| blocked_key::count(&tables, group.gid)))))
}

arguments! {
    pub struct DlqStatsArguments<'a> {
        queue: Option<&'a str>,
        consumer_group: Option<&'a str>,
        window_minutes: Option<i32>,
    }
}

pub fn dlq_stats(call: &Call, args: DlqStatsArguments<'_>) -> Result<Datum> {
    let minutes = args.window_minutes.unwrap_or(10);
    if !(1..=60).contains(&minutes) {
        return Err(error(ErrorKind::InvalidArgument, format!("window_minutes must be 1 to 60, got {minutes}")));
    }
    let stats = dlq_tally::stats(settings::tenant()?, args.queue, args.consumer_group, minutes);
    let float = |x: f64| Value::Raw(Datum::from(x.to_bits()));
    let mut rows = call.rows();
    for s in &stats {
        rows.put(&[
            Value::Text(&s.queue),
            Value::Text(&s.group),
            Value::Int8(s.pending),
            Value::Int8(s.approved),
            Value::Int8(s.replayed),
            Value::Int8(s.discarded),
            Value::opt_time(s.oldest),
            float(s.oldest_seconds),
            float(s.arrivals),
            float(s.net),
            s.exhaustion.map_or(Value::Null, float),
            Value::Jsonb(&s.top),
            Value::Int8((s.replayed - s.again).max(0)),
            Value::Int8(s.again),
            Value::Text(&s.owner),
            Value::Text(&s.runbook),
            Value::Text(&s.severity),
        ]);
    }
    rows.done()
}
