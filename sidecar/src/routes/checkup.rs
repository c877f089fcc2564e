//! `GET /api/v1/system/checkup`: what this sidecar and its database lack for production.

use super::context::{Context, HandlerResult, ok};
use super::system::buffer_status;
use crate::database::{Statement, sql_file};
use crate::state::Shared;
use serde_json::{Value, json};

const CHECKUP: Statement = sql_file!("checkup.sql");
const TEMPORARY_FOLDERS: [&str; 4] = ["/tmp", "/run", "/var/run", "/dev/shm"];

pub async fn checkup(context: Context) -> HandlerResult {
    let (of_database, more): (Vec<Value>, u64) = context.read(CHECKUP, &[]).await?;
    let findings = [of_sidecar(&context.app).await, of_database].concat();
    Ok(ok(&json!({ "findings": findings, "more": more })))
}

async fn of_sidecar(app: &Shared) -> Vec<Value> {
    let mut findings = Vec::new();
    let mut add = |kind: &str, variable: &str, advice: &str| {
        let harm = format!("{advice}, and restart the sidecar.");
        findings
            .push(json!({ "kind": kind, "subject": variable, "harm": harm, "statement": null, "needsRestart": true }));
    };
    // Loopback needs no setting, but a proxy on this machine can pass on the requests of strangers.
    if app.config.auth.jwt_enabled.is_none() {
        add("no_authentication", "JWT_ENABLED", "Whoever reaches the port can do everything. Set it to 1, give a key");
    }
    if app.database.target.crosses_network_unverified() {
        let advice = "Others on the network can pose as the database, and read all messages. Set sslmode=verify-full";
        add("unverified_database", "DATABASE_URL", advice);
    }
    if !buffer_status(app).await.healthy {
        let advice = "Maintenance mode cannot be turned on. Name a writable folder that no other sidecar uses";
        add("unusable_buffer", "FILE_BUFFER_DIR", advice);
    } else if TEMPORARY_FOLDERS.iter().any(|folder| app.config.buffer_dir.starts_with(folder)) {
        let advice = "A reboot can delete buffered pushes. While none are buffered, name a folder that lasts";
        add("temporary_buffer", "FILE_BUFFER_DIR", advice);
    }
    findings
}

#[cfg(test)]
mod tests {
    use queen_connect::{Environment, Settings};

    #[test]
    fn only_a_connection_that_leaves_the_machine_must_be_verified() {
        for (text, is_exposed) in [
            ("host=/run/postgresql", false),
            ("host=localhost,127.0.0.1,::1", false),
            ("host=db.invalid hostaddr=127.0.0.1", false),
            ("host=db.invalid sslmode=verify-full", false),
            ("host=db.invalid sslmode=verify-ca", true),
            ("host=localhost,db.invalid", true),
        ] {
            let settings = Settings::read(&format!("user=u {text}"), &Environment::default()).unwrap();
            assert_eq!(settings.crosses_network_unverified(), is_exposed, "{text}");
        }
    }
}
