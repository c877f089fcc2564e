//! Asks the broker which jobs are replays. A producer can choose any transaction id and any header.

use super::connection::{Driver, Line};
use crate::backend::broken;
use crate::backend::delivery::Delivered;
use crate::errors::Error;
use serde_json::json;

const ORIGINALS: &str = "\
SELECT coalesce(queen.original_message((m.place ->> 0)::uuid, (m.place ->> 1)::bigint)::text, 'null')
  FROM json_array_elements($1::json) WITH ORDINALITY m (place, n)
 ORDER BY m.n";

/// Tells each job that looks like a replay its first message, if the broker can say.
pub(super) async fn add_originals(driver: &impl Driver, jobs: &mut [Delivered]) -> Result<(), Error> {
    let keys: Vec<_> = jobs.iter_mut().map(|job| &mut job.key).filter(|key| key.looks_like_replay()).collect();
    if keys.is_empty() || !driver.may_try("queen.original_message(uuid, bigint)").await? {
        return Ok(());
    }
    let places: Vec<_> = keys.iter().map(|key| (key.partition_id, key.offset)).collect();
    let argument = json!(places).to_string();
    let rows = match driver.query(Line::Taking, ORIGINALS, &argument).await {
        Ok(rows) => rows,
        Err(error) if error.lacks_function() => return Ok(()),
        // The jobs are leased already, so they are worth another try on a new connection.
        Err(_) => driver.query(Line::Taking, ORIGINALS, &argument).await?,
    };
    for (key, row) in keys.into_iter().zip(rows) {
        key.original = serde_json::from_str(&row).map_err(broken)?;
    }
    Ok(())
}
