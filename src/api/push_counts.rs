//! SQL function that counts the messages pushed to a queue per time bucket, for example per hour.

use crate::api::arguments;
use crate::broker::inspect::push_counts::count_between;
use crate::error::{ErrorKind, Result, error};
use crate::pg::calls::function_arguments::{Interval, arguments};
use crate::pg::calls::function_call::Call;
use crate::pg::rows::table::Tables;
use crate::pg::values::datum::Value;
use crate::pg::values::timestamp::midnight;
use pgrx::pg_sys::Datum;
use queen_core::types::{Micros, Timestamp};

/// Maximum number of time buckets that `queen.rate` returns, so that a mistyped argument cannot fill the disk with
/// rows.
const MAX_BUCKETS: usize = 100_000;
/// Minimum length of a time bucket.
const MIN_BUCKET: Micros = Micros::from_seconds(1);

arguments! {
    pub struct RateArguments<'a> {
        queue: &'a str,
        since: Timestamp,
        bucket: Interval,
        until: Timestamp,
    }
}

pub fn rate(call: &Call, args: RateArguments<'_>) -> Result<Datum> {
    let tables = Tables::default();
    let queue = arguments::existing_queue(&tables, args.queue)?;
    let times = bucket_times(args.since, args.bucket, args.until)?;
    let mut rows = call.rows();
    for (start, messages) in times.iter().zip(count_between(&tables, &queue, &times)?) {
        rows.put(&[Value::Time(*start), Value::Int8(messages)]);
    }
    rows.done()
}

/// Returns the start of each time bucket, and the end of the last one. Time buckets are aligned to midnight of the day
/// on which the requested range starts, so that buckets of one hour begin at full hours. The first time bucket contains
/// the start of the requested range (`since`).
fn bucket_times(since: Timestamp, bucket: Interval, until: Timestamp) -> Result<Vec<Timestamp>> {
    let invalid = |message: &str| Err(error(ErrorKind::InvalidArgument, message));
    if [since, until].iter().any(|time| [Timestamp::MIN, Timestamp::MAX].contains(time)) {
        return invalid("the arguments \"since\" and \"until\" must not be infinite");
    }
    // Check the length of each time bucket, because an interval such as "1 month -29 days" can be positive in one month
    // and negative in another.
    let next = |start: Timestamp| Some(bucket.after(start)).filter(|&next| next - start >= MIN_BUCKET);
    let too_short = || invalid("bucket must be at least 1 second");
    let mut start = midnight(since);
    loop {
        match next(start) {
            None => return too_short(),
            Some(next) if next > since => break,
            Some(next) => start = next,
        }
    }
    let mut times = vec![start];
    while start < until {
        if times.len() > MAX_BUCKETS {
            return invalid("the time range has more than 100000 buckets: increase \"bucket\" or \"since\"");
        }
        let Some(end) = next(start) else { return too_short() };
        start = end;
        times.push(start);
    }
    Ok(times)
}
