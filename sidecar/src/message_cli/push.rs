use crate::database::errors::lacks_grant;
use crate::dlq_cli::{Failure, Outcome, Session};
use clap::Args;
use queen_core::input::lines::Lines;
use queen_core::input::text;
use queen_core::names;
use serde_json::json;
use serde_json::value::RawValue;
use std::collections::HashMap;
use std::fmt::Display;
use std::fs::File;
use std::io::{BufReader, Read};
use std::path::PathBuf;
use tokio_postgres::types::Type;

/// The default of `queen.max_payload_bytes`.
const MAX_LINE_BYTES: usize = 64 << 20;
const STATEMENT_BYTES: usize = 1 << 20;

/// Options of `queen push`.
#[derive(Args)]
#[command(after_help = "\
Examples:
  queen push shop events.jsonl --key-from order
  echo '{\"type\": \"OrderPlaced\", \"order\": 7}' | queen push shop --key 7
Each line is a payload, and is stored as it is written. Blank lines are left out. A bad line gives the exit status 2.")]
pub struct Push {
    /// Name of the queue; a missing one is created
    queue: String,
    /// File to read [default: standard input]
    file: Option<PathBuf>,
    /// Put all messages into this partition [default: Default]
    #[arg(long, visible_alias = "partition", conflicts_with = "key_from")]
    key: Option<String>,
    /// Take each partition from this member of the payload, such as order or data.order
    #[arg(long, value_name = "MEMBER")]
    key_from: Option<String>,
    /// Take each transaction id from this member, so that a repeated push stores no duplicates
    #[arg(long, value_name = "MEMBER")]
    id_from: Option<String>,
    /// Connection string of the database; the login needs queen_producer
    #[arg(long, env = "DATABASE_URL", hide_env_values = true)]
    database_url: Option<String>,
}

impl Push {
    pub async fn run(self) -> Outcome {
        names::check_queue(&self.queue).map_err(|error| Failure::usage(error.to_string()))?;
        let mut lines = Lines::new(BufReader::new(self.open()?), MAX_LINE_BYTES).map_err(|error| bad_line(1, error))?;
        let db = Session::open("queen push", self.database_url.as_deref(), false).await?;
        // A router refuses `flush`, and must: it would commit each statement by itself.
        let begin = format!("{}; SELECT queen.flush()", db.client.begin_statement());
        db.client.batch_execute(&begin).await.map_err(|error| refused(error, &[]))?;
        let (mut batch, mut total, mut is_one_array) = (Batch::default(), 0, false);
        for number in 1.. {
            let Some(line) = lines.read().map_err(|error| bad_line(number, error))? else { break };
            let payload = text::trim(&line);
            if !payload.is_empty() {
                batch.add(number, &self.item(payload).map_err(|problem| bad_line(number, problem))?);
                (total, is_one_array) = (total + 1, total == 0 && payload.starts_with('['));
            }
            if batch.items.len() >= STATEMENT_BYTES {
                batch.send(&db).await?;
            }
        }
        batch.send(&db).await?;
        let flushed = db.client.query_typed_one("SELECT queen.flush()", &[]).await;
        let stored: i64 = flushed.map_err(|error| refused(error, &[]))?.try_get(0)?;
        db.client.batch_execute("COMMIT").await.map_err(|error| {
            Failure::failed(format!(
                "{}\nthe commit has stored either all messages or none",
                Failure::from(error).text()
            ))
        })?;
        if is_one_array {
            Failure::failed("the array has become one message; for one of each element, use: jq -c '.[]'").warn();
        }
        let duplicates = if stored < total { format!("; duplicates: {}", total - stored) } else { String::new() };
        db.print_exactly(&format!("messages stored: {stored}{duplicates}"))
    }

    fn open(&self) -> Result<Box<dyn Read>, Failure> {
        let Some(path) = self.file.as_ref().filter(|path| path.as_os_str() != "-") else {
            return Ok(Box::new(std::io::stdin()));
        };
        Ok(Box::new(
            File::open(path).map_err(|error| Failure::usage(format!("cannot read {}: {error}", path.display())))?,
        ))
    }

    /// Returns the element for `queen.push_items`.
    fn item(&self, payload: &str) -> Result<String, String> {
        if let Err(error) = serde_json::from_str::<&RawValue>(payload) {
            let advice = if error.is_eof() { "; each message must be on one line, as jq -c writes it" } else { "" };
            return Err(format!("it is not JSON: {}{advice}", error.to_string().replace("line 1 ", "")));
        }
        let named = |path: &Option<String>| path.as_deref().map(|path| name_at(payload, path)).transpose();
        let (key, id) = (named(&self.key_from)?.or_else(|| self.key.clone()), named(&self.id_from)?);
        let [queue, key, id] = [json!(self.queue), json!(key), json!(id)];
        Ok(format!(r#"{{"queue":{queue},"partition":{key},"transactionId":{id},"payload":{payload}}}"#))
    }
}

/// Returns a text, or a number with all its digits.
fn name_at(payload: &str, path: &str) -> Result<String, String> {
    let member =
        |json, name: &str| Some(serde_json::from_str::<HashMap<String, &RawValue>>(json).ok()?.remove(name)?.get());
    let found = member(payload, path).or_else(|| path.split('.').try_fold(payload, member)).unwrap_or_default();
    if found.starts_with(|c: char| c == '-' || c.is_ascii_digit()) {
        // Some programs write the id 7 as 7.0.
        return Ok(found.strip_suffix(".0").unwrap_or(found).to_owned());
    }
    let name = serde_json::from_str::<String>(found).ok().filter(|name| !name.is_empty());
    name.ok_or_else(|| format!("it needs a number or a text that is not empty in the member `{path}`"))
}

/// The items of one statement, and the number of each one's line.
#[derive(Default)]
struct Batch {
    items: String,
    lines: Vec<u64>,
}

impl Batch {
    fn add(&mut self, line: u64, item: &str) {
        self.items.extend([if self.lines.is_empty() { "" } else { "," }, item]);
        self.lines.push(line);
    }

    async fn send(&mut self, db: &Session) -> Outcome {
        let Self { items, lines } = std::mem::take(self);
        let (statement, items) = ("SELECT count(*) FROM queen.push_items($1)", format!("[{items}]"));
        db.client
            .query_typed_one(statement, &[(&items, Type::TEXT)])
            .await
            .map(drop)
            .map_err(|error| refused(error, &lines))
    }
}

fn bad_line(number: u64, problem: impl Display) -> Failure {
    Failure::usage(format!("line {number}: {problem}\nnothing was stored"))
}

fn refused(error: tokio_postgres::Error, lines: &[u64]) -> Failure {
    if error.as_db_error().is_some_and(lacks_grant) {
        return Failure::failed("the login has no role for this: GRANT queen_producer TO the login");
    }
    let failure = Failure::from(error);
    let of_line = || {
        let (index, problem) = failure.text().strip_prefix("item ")?.split_once(": ")?;
        Some(bad_line(*lines.get(index.parse::<usize>().ok()?)?, problem))
    };
    of_line().unwrap_or_else(|| Failure::failed(format!("{}\nnothing was stored", failure.text())))
}
