//! Turns the options into hosts, a login and time limits.

use crate::encryption::Encryption;
use crate::error::InvalidSettings;
use crate::options::{Environment, Options};
use crate::password_file;
use std::fmt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio_postgres::Config;
use tokio_postgres::config::{ChannelBinding, SslNegotiation};

const DEFAULT_PORT: u16 = 5432;
const DEBIAN_SOCKET_FOLDER: &str = "/var/run/postgresql";

/// Default time for the login at a host if another one is left to try, and if none is left.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(5);
const LAST_LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

const KEEPALIVE_IDLE_SECONDS: u64 = 10;
const KEEPALIVE_INTERVAL_SECONDS: u64 = 5;
/// Linux refuses larger values.
const MAX_KEEPALIVE_SECONDS: u64 = 32_767;
const MAX_KEEPALIVE_COUNT: u64 = 127;
/// A connection is closed if the host is silent for this long. During a slow statement, it still answers keepalives.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(15);

/// Everything that a connection string and its environment say about a connection.
#[derive(Clone)]
pub struct Settings {
    pub(crate) hosts: Vec<Host>,
    pub(crate) shuffles_hosts: bool,
    pub(crate) wanted: Wanted,
    pub(crate) encryption: Encryption,
    pub(crate) login_timeout: Duration,
    pub(crate) last_login_timeout: Duration,
    pub(crate) reads_promptly: bool,
    /// What is the same for all hosts.
    driver: Config,
    password_file: Option<PathBuf>,
    is_pooled: bool,
}

#[derive(Clone)]
pub(crate) struct Host {
    /// A host name, an IP address or the folder of a socket.
    pub name: String,
    pub address: Option<IpAddr>,
    pub port: u16,
}

/// The values of `target_session_attrs`.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Wanted {
    Any,
    ReadWrite,
    ReadOnly,
    Primary,
    Standby,
    PreferStandby,
    /// See [`Settings::follow_primary`].
    PreferWritablePrimary,
}

impl Settings {
    /// Reads a URL or `name=value` pairs. The environment supplies the options that the text leaves out.
    ///
    /// # Errors
    /// Returns an error that names the option if it is unknown or has an invalid value.
    pub fn read(text: &str, environment: &Environment) -> Result<Settings, InvalidSettings> {
        let options = Options::read(text, environment)?;
        let hosts = read_hosts(&options)?;
        if hosts.iter().any(Host::is_socket) {
            options.refuse("requirepeer", "protect the socket's folder instead")?;
        }
        options.refuse("require_auth", "use channel_binding=require or sslmode=verify-full")?;
        options.word("replication", &["0", "false", "off", "no"])?;
        let encryption = Encryption::read(&options, environment)?;
        let mut driver = read_login(&options)?;
        read_keepalives(&options, &mut driver)?;
        if encryption.is_direct {
            driver.ssl_negotiation(SslNegotiation::Direct);
        }
        let attributes = ["any", "read-write", "read-only", "primary", "standby", "prefer-standby"];
        let wanted = match options.word("target_session_attrs", &attributes)? {
            Some("read-write") => Wanted::ReadWrite,
            Some("read-only") => Wanted::ReadOnly,
            Some("primary") => Wanted::Primary,
            Some("standby") => Wanted::Standby,
            Some("prefer-standby") => Wanted::PreferStandby,
            _ => Wanted::Any,
        };
        // libpq also waits for at least 2 seconds.
        let timeout = positive(&options, "connect_timeout")?.map(|seconds| Duration::from_secs(seconds.max(2)));
        Ok(Settings {
            hosts,
            shuffles_hosts: options.word("load_balance_hosts", &["disable", "random"])? == Some("random"),
            wanted,
            encryption,
            login_timeout: timeout.unwrap_or(LOGIN_TIMEOUT),
            last_login_timeout: timeout.unwrap_or(LAST_LOGIN_TIMEOUT),
            reads_promptly: false,
            driver,
            password_file: options.path("passfile")?.or_else(|| environment.in_home(".pgpass")),
            is_pooled: options.word("pgbouncer", &["true", "false"])? == Some("true"),
        })
    }

    /// Sets `application_name`, unless an option has set it.
    pub fn name_application(&mut self, name: &str) {
        if self.driver.get_application_name().is_none() {
            self.driver.application_name(name);
        }
    }

    /// Chooses the primary among several hosts, unless `target_session_attrs` asks for something else. A primary that is
    /// read-only by default is the last choice. The hosts share `time`, so that a silent one leaves time for the next.
    pub fn follow_primary(&mut self, time: Duration) {
        if self.hosts.len() > 1 && self.wanted == Wanted::Any {
            self.wanted = Wanted::PreferWritablePrimary;
        }
        self.login_timeout = self.login_timeout.min(time / u32::try_from(self.hosts.len()).unwrap_or(u32::MAX));
    }

    /// Lets the server also end a session whose client has vanished during an answer, with `tcp_user_timeout`. Call this
    /// only if the program never pauses in the middle of a result, because the server cannot tell the two apart.
    pub fn promise_prompt_reads(&mut self) {
        self.reads_promptly = true;
    }

    /// Returns whether Prisma's option `pgbouncer=true` asks to prepare no statements.
    pub fn is_pooled(&self) -> bool {
        self.is_pooled
    }

    /// Returns the database and its first host, for people. Leaves out a host that is this machine.
    pub fn short_name(&self) -> String {
        let database = self.driver.get_dbname().unwrap_or_default();
        let is_local = |host: &Host| {
            host.is_socket() || host.name == "localhost" || host.name.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
        };
        match self.hosts.first().filter(|host| !is_local(host)) {
            Some(host) if host.name.parse::<IpAddr>().is_ok() => format!("{database} on {}", host.name),
            Some(host) => format!("{database} on {}", host.name.split('.').next().unwrap_or_default()),
            None => database.to_owned(),
        }
    }

    /// Returns the hosts and the database, for a log.
    pub fn address(&self) -> String {
        let hosts: Vec<String> = self.hosts.iter().map(Host::to_string).collect();
        format!("{}/{}", hosts.join(","), self.driver.get_dbname().unwrap_or_default())
    }

    /// Returns the driver's settings for a host. Reads the password file each time, so that passwords can be rotated.
    pub(crate) fn driver_for(&self, host: &Host) -> Config {
        let mut driver = self.driver.clone();
        driver.host(&host.name).port(host.port);
        if let (None, Some(file)) = (driver.get_password(), &self.password_file) {
            let name = if host.name == default_socket_folder() { "localhost" } else { &host.name };
            let (database, user) = (driver.get_dbname().unwrap_or_default(), driver.get_user().unwrap_or_default());
            if let Some(password) = password_file::find(file, [name, &host.port.to_string(), database, user]) {
                driver.password(password);
            }
        }
        driver
    }
}

impl Host {
    pub fn is_socket(&self) -> bool {
        self.name.starts_with('/')
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.name, self.port)
    }
}

fn default_socket_folder() -> &'static str {
    if Path::new(DEBIAN_SOCKET_FOLDER).is_dir() { DEBIAN_SOCKET_FOLDER } else { "/tmp" }
}

fn read_hosts(options: &Options) -> Result<Vec<Host>, InvalidSettings> {
    let list = |name| -> Result<Vec<&str>, InvalidSettings> {
        Ok(options.text(name)?.map(|list| list.split(',').collect()).unwrap_or_default())
    };
    let (names, addresses, ports) = (list("host")?, list("hostaddr")?, list("port")?);
    let count = names.len().max(addresses.len()).max(1);
    if !names.is_empty() && !addresses.is_empty() && names.len() != addresses.len() {
        return Err(options.invalid("hostaddr", "give one address for each host"));
    }
    if ports.len() > 1 && ports.len() != count {
        return Err(options.invalid("port", "give one port, or one for each host"));
    }
    let host = |n: usize| {
        let address = addresses.get(n).filter(|address| !address.is_empty()).map(|address| address.parse::<IpAddr>());
        let address = address.transpose().map_err(|_| options.invalid("hostaddr", "it must be an IP address"))?;
        let port = match ports.get(n).or(ports.first()).map(|port| port.trim()) {
            None | Some("") => Some(DEFAULT_PORT),
            Some(port) => port.parse().ok().filter(|port| *port > 0),
        };
        let port = port.ok_or_else(|| options.invalid("port", "it must be a number from 1 to 65535"))?;
        let name = match names.get(n).filter(|name| !name.is_empty()) {
            Some(name) => (*name).to_owned(),
            None => address.map_or_else(|| default_socket_folder().to_owned(), |address| address.to_string()),
        };
        let host = Host { name, address, port };
        if host.is_socket() && address.is_some() {
            return Err(
                options.invalid("hostaddr", "there are both `hostaddr` and a socket folder as `host`; remove one")
            );
        }
        Ok(host)
    };
    (0..count).map(host).collect()
}

fn read_login(options: &Options) -> Result<Config, InvalidSettings> {
    let mut driver = Config::new();
    let user = match options.text("user")? {
        Some(user) => user.to_owned(),
        None => whoami::username()
            .map_err(|_| options.invalid("user", "it is missing, and this process has no user name"))?,
    };
    driver.dbname(options.text("dbname")?.unwrap_or(&user)).user(user);
    if let Some(password) = options.bytes("password") {
        driver.password(password);
    }
    if let Some(text) = options.text("options")? {
        driver.options(text);
    }
    if let Some(name) = options.text("application_name")?.or(options.text("fallback_application_name")?) {
        driver.application_name(name);
    }
    driver.channel_binding(match options.word("channel_binding", &["disable", "prefer", "require"])? {
        Some("disable") => ChannelBinding::Disable,
        Some("require") => ChannelBinding::Require,
        _ => ChannelBinding::Prefer,
    });
    Ok(driver)
}

fn read_keepalives(options: &Options, driver: &mut Config) -> Result<(), InvalidSettings> {
    let seconds = |name, default| -> Result<Duration, InvalidSettings> {
        Ok(Duration::from_secs(positive(options, name)?.unwrap_or(default).min(MAX_KEEPALIVE_SECONDS)))
    };
    driver.keepalives(options.number("keepalives")? != Some(0));
    driver.keepalives_idle(seconds("keepalives_idle", KEEPALIVE_IDLE_SECONDS)?);
    driver.keepalives_interval(seconds("keepalives_interval", KEEPALIVE_INTERVAL_SECONDS)?);
    if let Some(count) = positive(options, "keepalives_count")? {
        driver.keepalives_retries(count.min(MAX_KEEPALIVE_COUNT) as u32);
    }
    driver.tcp_user_timeout(match positive(options, "tcp_user_timeout")? {
        // Strings that were written for tokio-postgres give seconds. As milliseconds, they would end healthy connections.
        Some(seconds @ ..1000) => Duration::from_secs(seconds),
        Some(milliseconds) => Duration::from_millis(milliseconds),
        None => SILENCE_TIMEOUT,
    });
    Ok(())
}

/// Zero and negative numbers select the default.
fn positive(options: &Options, name: &str) -> Result<Option<u64>, InvalidSettings> {
    Ok(options.number(name)?.filter(|number| *number > 0).map(|number| number.min(i32::MAX.into()).unsigned_abs()))
}

#[cfg(test)]
mod tests;
