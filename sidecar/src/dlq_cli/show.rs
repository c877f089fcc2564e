use crate::database::dead_letters::{RECORD, WHOLE_PAYLOAD};
use crate::dlq_cli::list::remove_payloads;
use crate::dlq_cli::outcome::{Failure, Outcome};
use crate::dlq_cli::session::{Session, id};
use crate::dlq_cli::table::{table, text};
use crate::json::rows;
use clap::Args;
use serde_json::Value;
use uuid::Uuid;

#[derive(Args)]
#[command(after_help = "\
Examples:
  queen dlq show 8f1c0d9e-6a55-4d0e-9a7a-3a1f0f1b2c3d
  queen dlq show 8f1c0d9e-6a55-4d0e-9a7a-3a1f0f1b2c3d --payload --json")]
pub struct Show {
    /// Id of the dead letter
    #[arg(value_parser = id)]
    id: Uuid,
    /// Also show payload and headers
    #[arg(long)]
    payload: bool,
}

impl Show {
    pub async fn run(self, db: &Session) -> Outcome {
        let mut found = db.call(RECORD, &[&self.id, &!self.payload, &WHOLE_PAYLOAD]).await?;
        if found.is_null() {
            return Err(Failure::not_found(format!("there is no dead letter {}", self.id)));
        }
        if !self.payload {
            let mut records = Value::from(vec![found["record"].take()]);
            remove_payloads(&mut records);
            found["record"] = records[0].take();
        }
        db.print(&found, || describe(&found))
    }
}

fn describe(found: &Value) -> String {
    let mut output = String::new();
    for (key, value) in found["record"].as_object().into_iter().flatten() {
        // Remove control characters except line ends, because they could move the cursor of the terminal.
        let value: String = text(value).chars().filter(|c| *c == '\n' || !c.is_control()).collect();
        output += &format!("{key:<15} {}\n", value.replace('\n', "\n                "));
    }
    for (key, columns) in [
        ("events", "at actor action planId detail"),
        ("ancestry", "hops messageId transactionId queue action actor at"),
    ] {
        if !rows(found, key).is_empty() {
            output += &format!("\n{}\n", table(columns, rows(found, key)));
        }
    }
    output
}
