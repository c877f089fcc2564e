//! The settings of `queen serve`. Each setting is a flag and an environment variable. For compatibility, a setting that
//! also exists in the broker Queen MQ has the same name as there.

use crate::auth::AuthConfig;
use crate::cli_flags::integer;
use clap::ArgAction::Set;
use clap::{Args, ValueEnum};
use queen_core::input::flag;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;
use std::path::PathBuf;

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum LogFormat {
    /// Write each log entry as one line of JSON
    Json,
    Text,
}

/// The allowed values of the memory limits for request bodies and for responses: 16 MiB to 1 TiB.
const MEMORY_BUDGETS: RangeInclusive<u64> = 16 << 20..=1 << 40;

// This type does not implement `Debug`, so that secrets cannot be logged.
#[derive(Args, Clone)]
pub struct Config {
    /// Database to connect to: postgresql://user:password@host:port/database
    #[arg(long, env = "DATABASE_URL", hide_env_values = true, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub database_url: String,
    /// Maximum number of connections to PostgreSQL for requests. The sidecar has two more connections: one waits for
    /// new messages, and one does background work
    #[arg(long, env = "QUEEN_POOL_SIZE", default_value_t = 16, value_parser = integer(4..=1000_u16))]
    pub pool_size: u16,
    /// How long a request waits for a connection to PostgreSQL, for example during a failover, in seconds
    #[arg(long, env = "QUEEN_DATABASE_WAIT_SECONDS", default_value_t = 5, value_parser = integer(1..=60_u64))]
    pub database_wait_seconds: u64,
    /// Prepare statements once for each connection. Set false for a PgBouncer without support for prepared statements
    #[arg(long, env = "QUEEN_PREPARED_STATEMENTS", default_value_t = true, value_parser = flag::read, action = Set)]
    pub prepared_statements: bool,
    /// Address to listen on. One that is not loopback needs JWT_ENABLED [default: 0.0.0.0 with authentication, otherwise 127.0.0.1]
    #[arg(long, env = "QUEEN_BIND_ADDR")]
    pub bind: Option<IpAddr>,
    /// Port to listen on. 0 takes a free port
    #[arg(long, env = "PORT", default_value_t = 6632, value_parser = integer(0..=u16::MAX))]
    pub port: u16,
    /// Host names that clients may use while authentication is off, separated by commas. Clients may always address the
    /// sidecar by an IP address, as localhost, or by a name that does not exist in public DNS
    #[arg(long, env = "QUEEN_ALLOWED_HOSTS", value_delimiter = ',')]
    pub allowed_hosts: Vec<String>,
    /// Maximum number of client connections; when one more client connects, the sidecar closes idle connections
    #[arg(long, env = "QUEEN_MAX_CONNECTIONS", default_value_t = 10_000, value_parser = integer(0..=usize::MAX))]
    pub max_connections: usize,
    /// Largest request body, in bytes
    #[arg(long, env = "QUEEN_MAX_BODY_BYTES", default_value_t = 64 << 20, value_parser = integer(0..=usize::MAX))]
    pub max_body_bytes: usize,
    /// Memory for responses above 64 KiB that the sidecar is building or clients are reading, in bytes
    #[arg(long, env = "QUEEN_ANSWER_BUDGET_BYTES", default_value_t = 512 << 20, value_parser = integer(MEMORY_BUDGETS))]
    pub answer_budget_bytes: u64,
    /// Memory for request bodies above 64 KiB that clients are sending or the sidecar is processing, in bytes
    #[arg(long, env = "QUEEN_REQUEST_BUDGET_BYTES", default_value_t = 512 << 20, value_parser = integer(MEMORY_BUDGETS))]
    pub request_budget_bytes: u64,
    /// Maximum pause of a client that is sending a request, and maximum time between two requests, in seconds
    #[arg(long, env = "QUEEN_CLIENT_TIMEOUT_SECONDS", default_value_t = 75, value_parser = integer(1..=u64::MAX))]
    pub client_timeout_seconds: u64,
    /// Time for requests in progress to finish after SIGTERM, in seconds
    #[arg(long, env = "QUEEN_DRAIN_SECONDS", default_value_t = 20, value_parser = integer(0..=u64::MAX))]
    pub drain_seconds: u64,
    /// Timeout of waiting pops that do not set one, in milliseconds
    #[arg(long, env = "POP_DEFAULT_TIMEOUT_MS", default_value_t = 30_000, value_parser = integer(0..=u64::MAX))]
    pub pop_timeout_ms: u64,
    /// Longest time that a pop may wait for messages, in milliseconds; set it below the idle timeout of proxies
    #[arg(long, env = "POP_MAX_TIMEOUT_MS", default_value_t = 86_400_000, value_parser = integer(0..=u64::MAX))]
    pub pop_max_timeout_ms: u64,
    /// Default start of a new consumer group: `new` skips the stored messages, `all` or any other value delivers them.
    /// Without it, `all` in a queue with the recommended preset, and `new` with Queen MQ's
    #[arg(long, env = "DEFAULT_SUBSCRIPTION_MODE")]
    pub default_subscription_mode: Option<String>,
    /// Maximum number of concurrent transactions that store pushes
    #[arg(long, env = "QUEEN_PUSHES_IN_FLIGHT", default_value_t = 2, value_parser = integer(1..=64_u16))]
    pub pushes_in_flight: u16,
    /// Maximum number of concurrent transactions that store acknowledgments
    #[arg(long, env = "QUEEN_ACKS_IN_FLIGHT", default_value_t = 2, value_parser = integer(1..=64_u16))]
    pub acks_in_flight: u16,
    /// Folder where the sidecar buffers pushes during database maintenance, and records whether maintenance mode is on
    #[arg(long, env = "FILE_BUFFER_DIR", default_value = "/var/lib/queen/buffer")]
    pub buffer_dir: PathBuf,
    /// Read the tenant from the header x-queen-tenant, which a proxy must set
    #[arg(long, env = "QUEEN_TENANCY_HEADER", default_value_t = false, value_parser = flag::read, action = Set)]
    pub tenancy_header: bool,
    /// Confirm that clients reach this server only through a proxy that sets or removes x-queen-tenant on each request
    #[arg(long, env = "QUEEN_KV_TRUSTED_PROXY", default_value_t = false, value_parser = flag::read, action = Set)]
    pub trusted_proxy: bool,
    /// Run planned replays of dead letters, delete old messages and unused rows, and deliver scheduled messages; with
    /// false, only PostgreSQL's background workers do this work
    #[arg(long, env = "QUEEN_RUN_REPLAYS", default_value_t = true, value_parser = flag::read, action = Set)]
    pub run_replays: bool,
    /// Format of the log
    #[arg(long, env = "QUEEN_LOG_FORMAT", value_enum, default_value_t = LogFormat::Json)]
    pub log_format: LogFormat,
    /// Log level, such as `info`, `debug` (logs each request) or `queen_sidecar=debug,warn`
    #[arg(long, env = "QUEEN_LOG", default_value = "info")]
    pub log: String,
    #[command(flatten)]
    pub auth: AuthConfig,
}

impl Config {
    pub fn bind_address(&self) -> IpAddr {
        let default = if self.auth.is_on() { Ipv4Addr::UNSPECIFIED } else { Ipv4Addr::LOCALHOST };
        self.bind.unwrap_or(default.into())
    }

    /// Returns a warning for each setting that is allowed, but probably does not do what was meant.
    pub fn warnings(&self) -> Vec<String> {
        let mode = self.default_subscription_mode.as_deref().unwrap_or("new");
        let unknown_mode = queen_core::input::subscription_mode::read(mode).is_none().then(|| {
            format!(
                "DEFAULT_SUBSCRIPTION_MODE is {mode:?}, which counts as all, so new groups get all stored messages; \
                 set it to new or all"
            )
        });
        unknown_mode.into_iter().collect()
    }

    /// Checks that the settings are valid and consistent.
    pub fn check(&self) -> Result<(), String> {
        if self.tenancy_header && !self.trusted_proxy {
            let problem = "QUEEN_TENANCY_HEADER lets every client choose its tenant unless a proxy sets the header; if one \
                           does, set QUEEN_KV_TRUSTED_PROXY=1, too";
            return Err(problem.to_owned());
        }
        match self.allowed_hosts.iter().find(|host| host.contains(['/', ':', '*'])) {
            Some(host) => Err(format!(
                "QUEEN_ALLOWED_HOSTS has names such as queen.example.com, without scheme, port and wildcards, not {host}"
            )),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Settings {
        #[command(flatten)]
        config: Config,
    }

    fn config(arguments: &[&str]) -> Config {
        Settings::parse_from(["queen", "--database-url", "host=/nonexistent"].iter().chain(arguments)).config
    }

    #[test]
    fn listens_only_locally_without_authentication_or_bind_address() {
        for (arguments, address) in [
            (&[][..], "127.0.0.1"),
            (&["--jwt-enabled", "true"], "0.0.0.0"),
            (&["--jwt-enabled", "false"], "127.0.0.1"),
            (&["--bind", "::"], "::"),
            (&["--jwt-enabled", "true", "--bind", "127.0.0.1"], "127.0.0.1"),
        ] {
            assert_eq!(config(arguments).bind_address().to_string(), address, "{arguments:?}");
        }
    }

    #[test]
    fn settings_that_have_no_effect_or_another_one_cause_a_warning() {
        for (arguments, expected) in [
            (
                ["--default-subscription-mode", "latest"],
                r#"DEFAULT_SUBSCRIPTION_MODE is "latest", which counts as all"#,
            ),
            (["--default-subscription-mode", ""], r#"DEFAULT_SUBSCRIPTION_MODE is "", which counts as all"#),
        ] {
            let warnings = config(&arguments).warnings().concat();
            assert!(warnings.starts_with(expected), "{warnings}");
        }
        for arguments in [&["--default-subscription-mode", "ALL"], &["--default-subscription-mode", "new-only"]] {
            assert!(config(arguments).warnings().is_empty(), "{arguments:?}");
        }
    }

    #[test]
    fn allowed_hosts_have_neither_scheme_port_nor_wildcard() {
        assert_eq!(config(&["--allowed-hosts", "a.example,b.example"]).check(), Ok(()));
        for host in ["https://a.example", "a.example:80", "*.example"] {
            assert!(config(&["--allowed-hosts", host]).check().is_err(), "{host}");
        }
    }
}
