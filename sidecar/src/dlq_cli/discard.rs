use crate::database::dead_letters::DISCARD;
use crate::dlq_cli::filter::{Selection, check_names};
use crate::dlq_cli::outcome::{Failure, Outcome};
use crate::dlq_cli::session::{Session, id, json_text};
use clap::Args;
use serde::Serialize;
use serde_json::{Value, json};
use uuid::Uuid;

/// Options of `queen dlq discard`. These options serialize to the body of `POST /api/v1/dlq/discard`.
#[derive(Args, Serialize)]
#[serde(rename_all = "camelCase")]
#[command(after_help = "\
Examples:
  queen dlq discard 8f1c… --cause test --note 'sent by the load test'
  queen dlq discard --queue orders --class malformed --cause malformed \\
      --note 'ticket 12: the sender was fixed and has sent them again' --dry-run
                                              shows how many it would discard; without --dry-run: discards them
A filter selects pending records only. To discard records of an approved plan, cancel the plan first.")]
pub struct Discard {
    /// Discard the dead letters with these ids, instead of using a filter
    #[arg(value_parser = id)]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ids: Vec<Uuid>,
    #[command(flatten)]
    #[serde(skip)]
    selection: Selection,
    #[arg(skip)]
    filter: Option<Value>,
    /// Why the messages are not needed: obsolete, superseded, test, malformed, satisfied (the message has already had
    /// its effect) or unlawful
    #[arg(long)]
    cause: String,
    /// Text for the audit log that explains why the dead letters are discarded
    #[arg(long)]
    note: String,
    /// Show how many dead letters would be discarded, but change nothing
    #[arg(long)]
    dry_run: bool,
}

impl Discard {
    pub async fn run(mut self, db: &Session) -> Outcome {
        self.filter = self.selection.json();
        if self.filter.is_some() != self.ids.is_empty() {
            return Err(Failure::usage("give either ids or a filter, such as --queue"));
        }
        let count = db.call(DISCARD, &[&json_text(&self)?]).await?;
        if count == 0 && self.filter.is_some() {
            check_names(db, &self.selection.filter.queue, &self.selection.filter.consumer_group).await?;
            return Err(Failure::not_found("no pending dead letter matches the filter: nothing was discarded"));
        }
        if count == 0 {
            return Err(Failure::not_found("none of these dead letters is pending or approved: nothing was discarded"));
        }
        let mut result = json!({ if self.dry_run { "matching" } else { "discarded" }: count });
        let mut given = String::new();
        if self.filter.is_none() {
            result["given"] = self.ids.len().into();
            given = format!(" of {}", self.ids.len());
        }
        db.print(&result, || match self.dry_run {
            true => format!("dry run: nothing was written\n{count}{given} records would be discarded"),
            false => format!("{count}{given} discarded"),
        })
    }
}
