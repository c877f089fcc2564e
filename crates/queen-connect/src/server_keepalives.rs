//! Lets the server end our session about a minute after our host has vanished. With Linux's defaults, the session would
//! keep its locks for over two hours.
//!
//! Nothing is set behind a pooler: its sessions also serve other clients, and their sockets do not lead to us. It would
//! refuse the settings as startup parameters, so they follow the login.

use crate::cancel_request::announced_process_id;
use crate::settings::Settings;
use std::ops::RangeInclusive;
use std::pin::pin;
use std::task::{Context, Waker};
use tokio_postgres::Client;

/// The process ids of Linux. Any other is a pooler's, which then need not find a server for the statement.
const PROCESS_IDS: RangeInclusive<i32> = 1..=1 << 22;

/// One chosen value leaves all three alone. Shorter times of the kernel stay, too.
const SET_KEEPALIVES: &str = "\
    SELECT pg_catalog.set_config(name, wanted::text, false) \
      FROM (VALUES ('tcp_keepalives_idle', 30), ('tcp_keepalives_interval', 10), ('tcp_keepalives_count', 3)) w (name, wanted) \
     WHERE pg_catalog.current_setting(name)::int > wanted \
       AND NOT EXISTS (SELECT FROM pg_catalog.pg_settings s WHERE s.name ~ '^tcp_keepalives_' AND s.source <> 'default')";

/// No keepalive is sent while data is unacknowledged. This timeout also overrides the count of keepalives, so it is their
/// total time. With long keepalives, the kernel's own limit of 15 minutes comes first.
const SET_USER_TIMEOUT: &str = "\
    SELECT pg_catalog.set_config(name, least(2147483647, 1000 * (pg_catalog.current_setting('tcp_keepalives_idle')::bigint \
               + pg_catalog.current_setting('tcp_keepalives_interval')::bigint \
               * pg_catalog.current_setting('tcp_keepalives_count')::bigint))::text, false) \
      FROM pg_catalog.pg_settings \
     WHERE name = 'tcp_user_timeout' AND source = 'default' \
       AND pg_catalog.current_setting('tcp_keepalives_idle')::int BETWEEN 1 AND 600";

/// Queues the statements in front of the connection's first query. Their answer is ignored, so they cost no round trip,
/// and cannot fail a login.
pub async fn request(client: &Client, settings: &Settings) {
    let Some(pid) = announced_process_id(client).await.filter(|pid| PROCESS_IDS.contains(pid)) else { return };
    let in_own_session = |statement| format!("{statement} AND pg_catalog.pg_backend_pid() = {pid};");
    let mut sql = in_own_session(SET_KEEPALIVES);
    if settings.reads_promptly {
        sql.push_str(&in_own_session(SET_USER_TIMEOUT));
    }
    // The driver queues a statement when its future is first polled.
    _ = pin!(client.batch_execute(&sql)).poll(&mut Context::from_waker(Waker::noop()));
}
