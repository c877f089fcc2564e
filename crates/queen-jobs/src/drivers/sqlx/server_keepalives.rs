//! Lets the server end a worker's session about a minute after its host has vanished, as `queen-connect` does for
//! tokio-postgres. Values that somebody has chosen stay.

use sqlx::{AssertSqlSafe, PgConnection};

/// sqlx hides the process id that would give a pooler away. But it sends `DateStyle` with its login, which a pooler passes
/// on only with `SET`.
pub(super) const IS_DIRECT: &str =
    "EXISTS (SELECT FROM pg_settings s WHERE s.name = 'DateStyle' AND s.source = 'client')";

const SET_KEEPALIVES: &str = "\
SELECT set_config(name, wanted::text, false)
  FROM (VALUES ('tcp_keepalives_idle', 30), ('tcp_keepalives_interval', 10), ('tcp_keepalives_count', 3)) w (name, wanted)
 WHERE current_setting(name)::int > wanted
   AND NOT EXISTS (SELECT FROM pg_settings s WHERE s.name ~ '^tcp_keepalives_' AND s.source <> 'default')";

/// No keepalive is sent while data is unacknowledged. This timeout overrides their count, so it is their total time.
const SET_USER_TIMEOUT: &str = "\
SELECT set_config(name, least(2147483647, 1000 * (current_setting('tcp_keepalives_idle')::bigint
           + current_setting('tcp_keepalives_interval')::bigint * current_setting('tcp_keepalives_count')::bigint))::text, false)
  FROM pg_settings
 WHERE name = 'tcp_user_timeout' AND source = 'default' AND current_setting('tcp_keepalives_idle')::int BETWEEN 1 AND 600";

/// A refusal must not fail the login. A pooler's sessions also serve other clients, so nothing is set there.
pub(super) async fn set(connection: &mut PgConnection) {
    let is_direct_tcp = format!("inet_server_port() IS NOT NULL AND {IS_DIRECT}");
    let sql = format!("{SET_KEEPALIVES} AND {is_direct_tcp}; {SET_USER_TIMEOUT} AND {is_direct_tcp}");
    _ = sqlx::raw_sql(AssertSqlSafe(sql)).execute(connection).await;
}
