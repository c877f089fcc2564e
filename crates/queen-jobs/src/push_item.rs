//! A job as an item of `queen.push_items`.

use crate::Error;
use crate::backend::Headers;
use serde::Serialize;
use serde_json::Value;
use serde_json::value::RawValue;

const PUSH: &str = "SELECT message_id::text FROM queen.push_items($1)";
/// `jsonb` refuses the character NUL and half a surrogate pair, and keeps only the last of two equal keys.
const PUSH_THROUGH_JSONB: &str = "SELECT message_id::text FROM queen.push_items($1::text::jsonb::text)";

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Item<'a> {
    pub queue: &'a str,
    pub payload: &'a RawValue,
    pub partition: Option<&'a str>,
    pub transaction_id: Option<&'a str>,
    pub headers: Option<&'a Headers>,
    pub delay_seconds: Option<f64>,
    pub deliver_at: Option<String>,
    pub timer_key: Option<&'a str>,
    pub unique_until: Option<&'a str>,
}

impl Item<'_> {
    /// Returns the SQL and its argument.
    pub(crate) fn sql(&self) -> Result<(String, String), Error> {
        let items = serde_json::to_string(&[self]).map_err(Error::Encode)?;
        let is_plain = !items.contains("\\u0000") && reads_back(self.payload.get());
        Ok((if is_plain { PUSH } else { PUSH_THROUGH_JSONB }.to_owned(), items))
    }
}

/// Returns whether JSON has the same length after it is read and written. It loses a repeated key, which
/// `#[serde(flatten)]` can write, but which no handler could read.
fn reads_back(json: &str) -> bool {
    serde_json::from_str::<Value>(json).is_ok_and(|value| value.to_string().len() == json.len())
}

/// Writes seconds since 1970 as a time. One after the year 9999 becomes the latest, which the database also refuses.
pub(crate) fn time(seconds: f64) -> String {
    jiff::Timestamp::from_microsecond((seconds * 1e6).round() as i64).unwrap_or(jiff::Timestamp::MAX).to_string()
}
