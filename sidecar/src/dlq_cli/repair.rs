use crate::database::dead_letters::REPAIR;
use crate::dlq_cli::outcome::{Failure, Outcome};
use crate::dlq_cli::session::{Session, id, json_text};
use crate::dlq_cli::table::text;
use clap::Args;
use serde::Serialize;
use serde_json::value::RawValue;
use std::path::{Path, PathBuf};
use uuid::Uuid;

/// Options of `queen dlq repair`. The struct serializes to the request body of `POST /api/v1/dlq/{id}/repair`.
#[derive(Args, Serialize)]
#[command(after_help = "\
Examples:
  queen dlq show 8f1c… --payload --json | jq .record.data > payload.json
  $EDITOR payload.json
  queen dlq repair 8f1c… --payload-file payload.json --reason 'total was text'
  queen dlq plan --id 8f1c… --repair-file payload.json --reason … --remediation …
                                       if the queue needs an approval: another person approves this payload first
  jq '.total = 12' payload.json | queen dlq repair 8f1c… --payload-file - --reason 'total was text'")]
pub struct Repair {
    /// Id of the dead letter
    #[arg(value_parser = id)]
    id: Uuid,
    /// File with the corrected payload as JSON; - reads standard input
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    payload_file: PathBuf,
    #[arg(skip)]
    payload: Option<Box<RawValue>>,
    /// Why the payload was corrected, for the audit log
    #[arg(long)]
    reason: String,
    /// Send the message to this queue [default: its own queue]
    #[arg(long = "to-queue")]
    queue: Option<String>,
    /// Send the message to this partition [default: its own partition]
    #[arg(long = "to-partition")]
    partition: Option<String>,
}

impl Repair {
    pub async fn run(mut self, db: &Session) -> Outcome {
        self.payload = Some(read_payload(&self.payload_file)?);
        let sent = db.call(REPAIR, &[&self.id, &json_text(&self)?]).await?;
        let [queue, partition, message] = ["queue", "partition", "messageId"].map(|key| text(&sent[key]));
        db.print(&sent, || format!("repaired: message {message} in queue {queue}, partition {partition}"))
    }
}

/// Reads a payload from a file. Trims whitespace, so that an editor's final newline does not change the payload's hash.
pub fn read_payload(file: &Path) -> Result<Box<RawValue>, Failure> {
    let payload =
        if file == Path::new("-") { std::io::read_to_string(std::io::stdin()) } else { std::fs::read_to_string(file) };
    let payload = payload.map_err(|error| Failure::usage(format!("{}: {error}", file.display())))?;
    RawValue::from_string(payload.trim().to_owned())
        .map_err(|error| Failure::usage(format!("{} is not JSON: {error}", file.display())))
}
