// The statements with which a worker's session sets the server's keepalives. A pooler announces another pid than $1.

/** The server ends the session a minute after this host has vanished, unless somebody has chosen other values. */
export const SET_KEEPALIVES = `SELECT set_config(name, wanted::text, false)
  FROM (VALUES ('tcp_keepalives_idle', 30), ('tcp_keepalives_interval', 10), ('tcp_keepalives_count', 3))
       w (name, wanted)
 WHERE pg_backend_pid() = $1 AND current_setting(name)::int > wanted
   AND NOT EXISTS (SELECT FROM pg_settings s WHERE s.name ~ '^tcp_keepalives_' AND s.source <> 'default')`;

/** No keepalive is sent while data is unacknowledged. This timeout overrides their count, so it is their total time. */
export const SET_USER_TIMEOUT = `SELECT set_config(name, least(2147483647, 1000 * (current_setting('tcp_keepalives_idle')::bigint
           + current_setting('tcp_keepalives_interval')::bigint * current_setting('tcp_keepalives_count')::bigint
       ))::text, false)
  FROM pg_settings
 WHERE pg_backend_pid() = $1 AND name = 'tcp_user_timeout' AND source = 'default'
   AND current_setting('tcp_keepalives_idle')::int BETWEEN 1 AND 600`;
