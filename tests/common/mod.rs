//! Throw-away PostgreSQL clusters with the extension preloaded, for the integration tests.
//!
//! Most tests take a fresh database of a cluster from the [`pool`]:
//!
//! ```no_run
//! # async fn test() {
//! use queen_tests::shared_cluster;
//! let db = shared_cluster().fresh_database().await;
//! let client = shared_cluster().client(&db).await;
//! client.batch_execute("SELECT queen.push('orders', '{}')").await.unwrap();
//! # }
//! ```
//!
//! A database has had only `CREATE EXTENSION queen`. Its test can choose an engine: see [`on_both_engines`].
//!
//! Tests that need other settings or crash PostgreSQL start their own cluster: [`Cluster::start_with`] for settings,
//! [`Cluster::durable`] for crashes. A cluster listens only on a unix socket, in a folder of its own. As root,
//! PostgreSQL's programs run as user `postgres`, because PostgreSQL refuses to run as root.
//!
//! Each cluster has a guard process, which cleans up even if the test process is killed: when the pipe from the test
//! process closes, the guard stops the cluster and removes its folder. `QUEEN_KEEP=1` keeps the folder, which contains
//! PostgreSQL's log, and prints its path.
//!
//! A test fails if the log of its cluster shows a failed assertion, a crash, a leak or a lost delivery hint: see
//! [`defects`]. The logs of the shared clusters are checked when the test process exits.

pub mod batch_consumer;
pub mod batch_law;
pub mod browser;
pub mod client_host;
pub mod clock;
pub mod compare;
pub mod contract;
mod engine;
mod folders;
pub mod frozen;
pub mod headers;
pub mod libraries;
pub mod pgbouncer;
pub mod pool;
pub mod relay;
pub mod releases;
pub mod session;
pub mod shop;
pub mod sidecar;
pub mod sidecar_sql;
pub mod stopped_commit;
pub mod tcp_server;
pub mod temporary;
pub mod timing;
pub mod tokens;

use folders::Folder;
use futures_util::future::BoxFuture;
use std::collections::HashSet;
use std::ffi::OsStr;
use std::fs;
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{LazyLock, Mutex, Once, OnceLock};
use std::time::{Duration, Instant};
use tokio::runtime::{Builder, Runtime};

pub use engine::{Engine, by_engine};
pub use pool::shared_cluster;
pub use queen_test_macros::{on_both_engines, on_ordered_engine, on_parallel_engine};
pub use tokio_postgres::Client;

/// The superuser of each cluster, and the name of the database that initdb creates.
pub const SUPERUSER: &str = "postgres";

/// Part of the name of the socket file. PostgreSQL listens on no TCP port.
const PORT: &str = "6432";

/// The database that [`Cluster::fresh_database`] copies, because copying is faster than `CREATE EXTENSION`.
const TEMPLATE: &str = "queen_template";

/// The settings of every cluster. The settings of a test are appended and override these.
const SETTINGS: &[(&str, &str)] = &[
    ("listen_addresses", ""),
    ("port", PORT),
    ("shared_preload_libraries", "queen"),
    ("max_connections", "200"),
    ("max_prepared_transactions", "20"),
    ("shared_buffers", "64MB"),
    ("fsync", "off"),
    ("log_line_prefix", "%m [%p] %q%u@%d "),
    ("log_error_verbosity", "verbose"),
    ("timezone", "UTC"),
    // No list of problems may depend on this machine's disk.
    ("queen.low_disk_percent", "0"),
];

/// The setting for a cluster whose tests run maintenance, replays or timers themselves. Shared clusters have it,
/// because most of their tests check the state before and after such a call.
pub const NO_BACKGROUND_WORKER: (&str, &str) = ("queen.background_worker", "off");

/// Defaults that an administrator may choose, and on which nothing in queen may depend. With `QUEEN_TEST_UNUSUAL=1`,
/// each database of a test has them.
pub const UNUSUAL_DEFAULTS: &[(&str, &str)] = &[
    ("DateStyle", "SQL, DMY"),
    ("IntervalStyle", "sql_standard"),
    // PostgreSQL writes this zone as IST, and reads IST as the time of Israel.
    ("TimeZone", "Asia/Kolkata"),
    ("standard_conforming_strings", "off"),
    ("escape_string_warning", "off"),
    ("client_encoding", "LATIN1"),
    ("extra_float_digits", "0"),
    ("bytea_output", "escape"),
    ("array_nulls", "off"),
    ("transform_null_equals", "on"),
    ("quote_all_identifiers", "on"),
];

/// Returns the statements that give a database these defaults.
pub fn alter_database(database: &str, settings: &[(&str, &str)]) -> String {
    settings.iter().map(|(name, value)| format!("ALTER DATABASE {database} SET {name} = '{value}';")).collect()
}

/// Returns whether this run includes the long tests.
pub fn is_long() -> bool {
    std::env::var("QUEEN_LONG").is_ok_and(|value| value == "1")
}

/// Returns whether CI leaves out these cases of the layer, which have passed with the same inputs: see `.ci/inputs.toml`.
pub fn has_passed(cases: &str) -> bool {
    std::env::var("QUEEN_PASSED_CASES").is_ok_and(|passed| passed.lines().any(|name| name == cases))
}

fn has_unusual_defaults() -> bool {
    std::env::var_os("QUEEN_TEST_UNUSUAL").is_some_and(|value| value == "1")
}

/// The warning with which housekeeping reports that it has written a missing delivery hint.
const LOST_HINT: &str = "lost delivery hint";

/// A running PostgreSQL cluster. Dropping it stops PostgreSQL and removes the folder.
pub struct Cluster {
    bin: PathBuf,
    dir: PathBuf,
    template: Once,
    next_number: AtomicU32,
    /// What [`Self::once`] has done.
    done: Mutex<HashSet<String>>,
    /// Those of the running test.
    databases: Mutex<Vec<String>>,
    is_shared: bool,
    /// The idle connection with which a shared cluster creates and drops databases.
    administrator: Mutex<Option<Client>>,
    expects_lost_hints: bool,
    guard: Folder,
}

static PLAIN: OnceLock<Folder> = OnceLock::new();
static WITH_TEMPLATE: OnceLock<Cluster> = OnceLock::new();

/// Returns the OID with which a test's database is created. Its name is a letter and a number.
fn oid_of(database: &str) -> u32 {
    1_000_000_000 + database[1..].parse::<u32>().expect("the database of a test")
}

/// Returns a folder from which PostgreSQL can load libraries. That of a cluster may forbid it.
pub fn folder_for_libraries() -> PathBuf {
    clock::library().with_file_name("")
}

/// Reports that a check is left out for lack of a program or a right. Panics in CI, which must provide both.
pub fn report_missing_program(message: &str) {
    assert!(std::env::var_os("CI").is_none_or(|ci| ci != "true"), "CI must run every check. {message}");
    report_not_run(message);
}

/// Reports that a check cannot run on this platform, whatever is installed. That is no failure, not even in CI.
pub fn report_unsupported_platform(message: &str) {
    report_not_run(message);
}

/// Names the running test on stderr, and in the list with which `scripts/steps.sh` ends a run.
fn report_not_run(reason: &str) {
    let line = format!("NOT RUN: {}: {reason}\n", std::thread::current().name().unwrap_or("a test"));
    // Write to stderr directly, because the test harness hides the output of `eprintln!`.
    _ = std::io::stderr().write_all(line.as_bytes());
    if let Some(path) = std::env::var_os("QUEEN_NOT_RUN_LIST") {
        let list = std::fs::File::options().append(true).open(path);
        list.and_then(|mut list| list.write_all(line.as_bytes())).expect("the list of checks that have not run");
    }
}

impl Cluster {
    /// Starts a cluster with `fsync` off, which would lose data only if the machine crashed.
    pub fn start() -> Self {
        Self::start_with(&[])
    }

    /// Starts a cluster that writes as safely as in production, for crash tests.
    pub fn durable() -> Self {
        Self::durable_with(&[])
    }

    /// As [`Self::durable`], with more settings.
    pub fn durable_with(settings: &[(&str, &str)]) -> Self {
        Self::start_with(&[&[("fsync", "on"), ("full_page_writes", "on")], settings].concat())
    }

    /// Starts a cluster with these settings in addition to the usual ones.
    pub fn start_with(settings: &[(&str, &str)]) -> Self {
        let cluster = Self::start_from(&data_with_template(), settings);
        cluster.template.call_once(|| {});
        cluster
    }

    /// Starts a cluster that has never had the extension, and so lacks its roles.
    pub fn start_plain() -> Self {
        Self::start_from(&plain_data(), &[])
    }

    /// Lets this cluster's log report lost delivery hints, for a test that deletes hints on purpose.
    pub fn expecting_lost_hints(mut self) -> Self {
        self.expects_lost_hints = true;
        self
    }

    fn start_from(data: &Path, settings: &[(&str, &str)]) -> Self {
        let cluster = Self::new_folder();
        run(server_program("cp").args(["-a", "--reflink=auto"]).arg(data).arg(cluster.data()));
        cluster.configure(SETTINGS);
        cluster.start_in_folder(settings);
        cluster
    }

    /// Starts a standby of this cluster with these settings in addition to those of this cluster.
    pub fn start_standby(&self, settings: &[(&str, &str)]) -> Self {
        let standby = Self::new_folder();
        let mut copy = self.client_program("pg_basebackup");
        run(copy.args(["--write-recovery-conf", "--checkpoint=fast", "--no-sync", "-D"]).arg(standby.data()));
        standby.start_in_folder(settings);
        standby
    }

    fn new_folder() -> Self {
        timing::begin();
        let bin = bindir();
        let guard = Folder::for_cluster();
        Self {
            dir: guard.path.clone(),
            guard,
            bin,
            template: Once::new(),
            next_number: AtomicU32::new(0),
            done: Mutex::default(),
            databases: Mutex::default(),
            is_shared: false,
            administrator: Mutex::default(),
            expects_lost_hints: false,
        }
    }

    fn start_in_folder(&self, settings: &[(&str, &str)]) {
        self.configure(&[("unix_socket_directories", &self.dir.display().to_string())]);
        self.configure(settings);
        self.restart();
    }

    /// Appends settings to `postgresql.conf`. They apply after `pg_reload_conf()` or a restart.
    pub fn configure(&self, settings: &[(&str, &str)]) {
        let text: String =
            settings.iter().map(|(name, value)| format!("{name} = '{}'\n", value.replace('\'', "''"))).collect();
        fs::OpenOptions::new()
            .append(true)
            .open(self.data().join("postgresql.conf"))
            .and_then(|mut file| file.write_all(text.as_bytes()))
            .expect("cannot write postgresql.conf");
    }

    /// Creates a database with the extension, for one test, and returns its name.
    pub async fn fresh_database(&self) -> String {
        self.fresh_database_blocking()
    }

    /// [`Self::fresh_database`] for tests that are not async.
    pub fn fresh_database_blocking(&self) -> String {
        let name = format!("t{}", self.database_number());
        self.template.call_once(|| self.create_template());
        // Copying files is faster than writing their pages to the WAL, but its checkpoints would weaken crash tests.
        let strategy = if self.is_shared { "FILE_COPY" } else { "WAL_LOG" };
        self.create_database(&name, &format!("TEMPLATE {TEMPLATE} STRATEGY {strategy}"));
        name
    }

    /// As [`Self::fresh_database`], with a [`clock::Clock`] that advances only while a session sleeps.
    pub fn database_with_stopped_clock(&self) -> String {
        let name = self.fresh_database_blocking();
        clock::Clock::stop(self, &name);
        name
    }

    /// Copies a database that has no sessions, and returns the name of the copy.
    pub fn copy_database(&self, original: &str) -> String {
        let name = format!("t{}", self.database_number());
        self.create_database(&name, &format!("TEMPLATE {original} STRATEGY FILE_COPY"));
        name
    }

    /// Drops a database before its test ends.
    pub fn drop_database(&self, name: &str) {
        self.databases.lock().unwrap_or_else(|e| e.into_inner()).retain(|other| other != name);
        let sql = format!("DROP DATABASE {name} WITH (FORCE)");
        self.administer(async |client| client.batch_execute(&sql).await.expect("the database is dropped"));
    }

    /// Creates a database without the extension, and returns its name.
    pub fn empty_database(&self) -> String {
        let name = format!("e{}", self.database_number());
        self.create_database(&name, "");
        name
    }

    fn database_number(&self) -> u32 {
        // Tests name files after their databases, so no two shared clusters use the same name.
        static OF_SHARED: AtomicU32 = AtomicU32::new(0);
        if self.is_shared { &OF_SHARED } else { &self.next_number }.fetch_add(1, Relaxed)
    }

    /// Creates a database with the engine of the running test.
    fn create_database(&self, name: &str, options: &str) {
        let mut statements = vec![format!("CREATE DATABASE {name} OID {} {options}", oid_of(name))];
        if let Some(engine) = Engine::current() {
            statements.push(alter_database(name, &[("queen.default_parallel", engine.option())]));
        }
        if has_unusual_defaults() {
            statements.push(alter_database(name, UNUSUAL_DEFAULTS));
        }
        self.databases.lock().unwrap_or_else(|e| e.into_inner()).push(name.to_owned());
        self.administer(async |client| {
            for sql in &statements {
                client.batch_execute(sql).await.unwrap_or_else(|e| panic!("{sql}\n{}", session::describe(&e)));
            }
        });
    }

    /// Works with a superuser's connection, and blocks meanwhile. Starting psql would take as long as the statements.
    fn administer<T: Send>(&self, work: impl AsyncFnOnce(&Client) -> T + Send) -> T {
        static RUNTIME: LazyLock<Runtime> =
            LazyLock::new(|| Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime"));
        let kept = || self.administrator.lock().unwrap_or_else(|e| e.into_inner());
        let earlier = kept().take();
        let run = || {
            RUNTIME.block_on(async {
                let client = match earlier {
                    Some(client) if client.simple_query("").await.is_ok() => client,
                    _ => self.client(SUPERUSER).await,
                };
                let result = work(&client).await;
                *kept() = self.is_shared.then_some(client);
                result
            })
        };
        // The caller's thread may be in a runtime already.
        std::thread::scope(|scope| scope.spawn(run).join()).expect("the statements have run")
    }

    fn create_template(&self) {
        self.psql(SUPERUSER, &format!("CREATE DATABASE {TEMPLATE} STRATEGY FILE_COPY"));
        // The reserve for a full disk and the catalogs' dead rows would only make each copy larger.
        self.psql(TEMPLATE, "CREATE EXTENSION queen; DELETE FROM queen.reserve");
        self.psql(TEMPLATE, "VACUUM FULL queen.reserve, pg_proc, pg_class, pg_attribute, pg_description, pg_depend, pg_type, pg_rewrite");
        // Otherwise the first queue, group and partition all have the key 1, and no test notices that code confuses them.
        // The sequences stay uncalled, by which queen knows a database that never had a queue.
        self.psql(
            TEMPLATE,
            "SELECT setval('queen.queue_qid_seq', 1000001, false), setval('queen.subscription_gid_seq', 2000001, false),
                    setval('queen.partition_pid_seq', 3000001, false)",
        );
        // PostgreSQL cannot copy a template while a background worker is connected to it.
        self.psql(SUPERUSER, &format!("ALTER DATABASE {TEMPLATE} WITH ALLOW_CONNECTIONS false IS_TEMPLATE true"));
    }

    /// Connects as superuser.
    pub async fn client(&self, database: &str) -> Client {
        self.client_as(database, SUPERUSER).await
    }

    /// Connects as `role`. No role needs a password.
    pub async fn client_as(&self, database: &str, role: &str) -> Client {
        self.try_client_as(database, role)
            .await
            .unwrap_or_else(|e| panic!("cannot connect to {database} as {role}: {e}"))
    }

    /// As [`Self::client_as`], for tests in which connecting may fail.
    pub fn try_client_as<'a>(
        &'a self,
        database: &'a str,
        role: &'a str,
    ) -> BoxFuture<'a, Result<Client, tokio_postgres::Error>> {
        Box::pin(async move {
            let (client, connection) = tokio_postgres::Config::new()
                .host_path(&self.dir)
                .port(PORT.parse().expect("port"))
                .user(role)
                .dbname(database)
                .connect(tokio_postgres::NoTls)
                .await?;
            tokio::spawn(connection);
            Ok(client)
        })
    }

    /// Prepares the cluster, unless an earlier test has done so under this name.
    pub fn once(&self, name: &str, prepare: impl FnOnce()) {
        let mut done = self.done.lock().unwrap_or_else(|e| e.into_inner());
        if done.insert(name.to_owned()) {
            prepare();
        }
    }

    /// Creates a login that is a member of these roles. The runs of a test on both engines share it.
    pub fn create_login(&self, login: &str, roles: &[&str]) {
        let grants: String = roles.iter().map(|role| format!("; GRANT \"{role}\" TO \"{login}\"")).collect();
        let create = format!("CREATE ROLE \"{login}\" LOGIN{grants}");
        self.once(&create, || _ = self.psql(SUPERUSER, &create));
    }

    /// Runs SQL through psql and returns the output, unaligned and without headers. Panics at the first error.
    pub fn psql(&self, database: &str, sql: &str) -> String {
        let output = self.try_psql(database, sql);
        assert!(output.status.success(), "psql -d {database} -c {sql:?}\n{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    /// As [`Self::psql`], for SQL that may fail.
    pub fn try_psql(&self, database: &str, sql: &str) -> Output {
        output(self.psql_command(database).args(["-qAt", "-v", "ON_ERROR_STOP=1", "-c", sql]))
    }

    /// Returns a psql command that connects as superuser and ignores the user's own psql settings.
    pub fn psql_command(&self, database: &str) -> Command {
        let mut command = Command::new(self.bin.join("psql"));
        command
            .arg("-X")
            .arg("-h")
            .arg(&self.dir)
            .args(["-p", PORT, "-U", SUPERUSER, "-d", database])
            .env("LC_ALL", "C.UTF-8")
            .env("PGCLIENTENCODING", "UTF8")
            .env("PSQL_PAGER", "")
            .env_remove("PGOPTIONS");
        command
    }

    /// Dumps a database in pg_dump's custom format, and returns the path of the dump.
    pub fn pg_dump(&self, database: &str, options: &[&str]) -> PathBuf {
        let number = self.next_number.fetch_add(1, Relaxed);
        let file = self.dir.join(format!("{database}-{number}.dump"));
        run(self.client_program("pg_dump").args(["-Fc", "-d", database, "-f"]).arg(&file).args(options));
        file
    }

    /// Restores a dump into an existing database. Panics at the first error.
    pub fn pg_restore(&self, file: &Path, database: &str, options: &[&str]) {
        run(self.client_program("pg_restore").args(["--exit-on-error", "-d", database]).args(options).arg(file));
    }

    /// Returns whether this program is installed in PostgreSQL's folder of programs.
    pub fn has_program(&self, name: &str) -> bool {
        self.bin.join(name).exists()
    }

    /// Runs pg_repack. The database must have the extension `pg_repack`.
    pub fn pg_repack(&self, database: &str, options: &[&str]) -> Output {
        output(self.client_program("pg_repack").args(["--dbname", database, "--wait-timeout=10"]).args(options))
    }

    /// Stops PostgreSQL without a checkpoint, so that it has to recover at the next start, as after a crash.
    pub fn stop_immediate(&self) {
        self.stop("immediate");
    }

    /// Stops PostgreSQL cleanly, and closes all connections.
    pub fn stop_fast(&self) {
        self.stop("fast");
    }

    /// Makes this standby a primary, and waits until it accepts writes.
    pub fn promote(&self) {
        run(self.pg_ctl("promote").args(["-w", "-t", "60"]));
    }

    /// Kills all processes of PostgreSQL at once, as if the machine had lost power, and waits until they have ended.
    pub fn kill(&self) {
        let file = fs::read_to_string(self.data().join("postmaster.pid")).expect("a pid file");
        let processes = self.processes();
        // Kill the postmaster last, because backends that notice its death stop waiting for the standby, and their
        // commits become visible.
        processes.iter().rev().for_each(|pid| signal(*pid, libc::SIGKILL));
        wait_for_end(&processes);
        // If the cluster does not start again, PostgreSQL does not remove its shared memory.
        let shared_memory = file.lines().nth(6).and_then(|line| line.split_whitespace().nth(1)).expect("a segment");
        run(server_program("ipcrm").args(["-m", shared_memory]));
    }

    /// Kills only the postmaster, which is PostgreSQL's first process, and waits until the other processes have noticed
    /// this and ended. PostgreSQL cannot start again before that.
    pub fn kill_postmaster(&self) {
        let processes = self.processes();
        signal(processes[0], libc::SIGKILL);
        wait_for_end(&processes);
    }

    /// Suspends all processes of the cluster until the result is dropped.
    pub fn suspend(&self) -> impl Drop + use<> {
        Suspended::new(self.processes())
    }

    /// Suspends only the postmaster until the result is dropped. Logins hang, and open connections work.
    pub fn suspend_logins(&self) -> impl Drop + use<> {
        Suspended::new(vec![self.postmaster()])
    }

    fn postmaster(&self) -> i32 {
        let file = fs::read_to_string(self.data().join("postmaster.pid")).expect("a pid file");
        file.lines().next().and_then(|line| line.parse().ok()).expect("a pid")
    }

    /// Returns the process ids of the postmaster and its child processes. Stops the postmaster, because it could start
    /// more of them.
    fn processes(&self) -> Vec<i32> {
        let postmaster = self.postmaster();
        signal(postmaster, libc::SIGSTOP);
        let mut processes = vec![postmaster];
        processes.extend(children_of(postmaster));
        processes
    }

    /// Starts PostgreSQL. Stops it first if it is running.
    pub fn restart(&self) {
        if self.data().join("postmaster.pid").exists() {
            let running = self.pg_ctl("status").status().expect("pg_ctl").success();
            if running {
                self.stop_fast();
            }
        }
        let mut start = self.pg_ctl("start");
        start
            .args(["-w", "-t", "60", "-l"])
            .arg(self.log_file())
            .env("LD_PRELOAD", clock::library())
            // PostgreSQL inherits stdout and stderr. If they were pipes, reading them would last until PostgreSQL
            // stops.
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let status = start.status().expect("pg_ctl");
        assert!(status.success(), "PostgreSQL does not start\n{}", self.log());
    }

    /// Returns PostgreSQL's log.
    pub fn log(&self) -> String {
        let log = fs::read(self.log_file()).unwrap_or_default();
        String::from_utf8_lossy(&log).into_owned()
    }

    /// The folder of the socket, which is the `host` of a connection string.
    pub fn socket_dir(&self) -> &Path {
        &self.dir
    }

    /// The `port` of a connection string. It is only a part of the socket's name.
    pub fn port(&self) -> &'static str {
        PORT
    }

    /// The data folder.
    pub fn data(&self) -> PathBuf {
        self.dir.join("data")
    }

    fn log_file(&self) -> PathBuf {
        self.dir.join("log")
    }

    fn stop(&self, mode: &str) {
        run(self.pg_ctl("stop").args(["-w", "-t", "60", "-m", mode]));
    }

    fn pg_ctl(&self, verb: &str) -> Command {
        let mut command = server_program(self.bin.join("pg_ctl"));
        command.arg(verb).arg("-D").arg(self.data());
        command
    }

    /// Returns the command for a client program that runs as PostgreSQL's user, because it writes into the cluster's
    /// folder.
    fn client_program(&self, name: &str) -> Command {
        let mut command = server_program(self.bin.join(name));
        command.arg("-h").arg(&self.dir).args(["-p", PORT, "-U", SUPERUSER]);
        command
    }
}

impl Drop for Cluster {
    /// Fails the test if PostgreSQL's log shows a defect. Dropping the guard then stops PostgreSQL and removes the
    /// folder.
    fn drop(&mut self) {
        let log = self.log();
        let mut defects = defects(&log);
        defects.retain(|line| !(self.expects_lost_hints && line.contains(LOST_HINT)));
        let defects = defects.join("\n");
        if std::thread::panicking() {
            let from = log.lines().count().saturating_sub(40);
            let tail: Vec<&str> = log.lines().skip(from).collect();
            eprintln!("--- end of PostgreSQL's log\n{}\n--- defects in PostgreSQL's log\n{defects}", tail.join("\n"));
        } else {
            assert!(defects.is_empty(), "defects in PostgreSQL's log:\n{defects}");
        }
    }
}

/// Returns the lines of PostgreSQL's log that no test may cause: failed assertions, crashes (SIGABRT, SIGBUS, SIGSEGV),
/// leaks of locks, pins, snapshots, relations or memory, and lost delivery hints.
pub fn defects(log: &str) -> Vec<&str> {
    const WARNINGS: &[&str] = &[
        " leak: ",
        "leaked ",
        "leaking ",
        "resource was not closed",
        "snapshot 0x",
        "you don't own a lock",
        "problem in alloc set",
        "problem in Generation",
        "problem in slab",
        LOST_HINT,
    ];
    const CRASHES: &[&str] = &["by signal 6:", "by signal 7:", "by signal 11:"];
    let is_defect = |line: &&str| {
        line.starts_with("TRAP: ")
            || CRASHES.iter().any(|signal| line.contains(signal))
            || line.split_once(" WARNING:  ").is_some_and(|(_, text)| WARNINGS.iter().any(|w| text.contains(w)))
    };
    log.lines().filter(is_defect).collect()
}

/// Returns the data folder that initdb creates once per process. New clusters copy it, because that is faster.
fn plain_data() -> PathBuf {
    let create = || {
        let folder = Folder::for_cluster();
        run(server_program(bindir().join("initdb"))
            .args(["-U", SUPERUSER, "-A", "trust", "-E", "UTF8", "--locale=C"])
            .args(["--no-sync", "--no-instructions", "-D"])
            .arg(folder.path.join("data")));
        folder
    };
    PLAIN.get_or_init(create).path.join("data")
}

/// As [`plain_data`], with [`TEMPLATE`] and queen's roles.
fn data_with_template() -> PathBuf {
    let create = || {
        let cluster = Cluster::start_from(&plain_data(), &[NO_BACKGROUND_WORKER]);
        cluster.create_template();
        cluster.stop_fast();
        run(server_program("cp").arg(plain_data().join("postgresql.conf")).arg(cluster.data()));
        cluster
    };
    WITH_TEMPLATE.get_or_init(create).data()
}

extern "C" fn release_statics() {
    let mut log = String::new();
    for cluster in pool::started() {
        log += &cluster.log();
        cluster.guard.release();
    }
    let folders = [PLAIN.get(), WITH_TEMPLATE.get().map(|cluster| &cluster.guard), clock::LIBRARY_FOLDER.get()];
    folders.into_iter().flatten().for_each(Folder::release);
    let defects = defects(&log);
    if !defects.is_empty() {
        eprintln!("FAILED: defects in the log of a shared cluster:\n{}", defects.join("\n"));
        // SAFETY: ends the process without running other exit handlers. The guards have cleaned up above.
        unsafe { libc::_exit(101) };
    }
}

/// Processes that are stopped until this is dropped.
struct Suspended(Vec<i32>);

impl Suspended {
    fn new(processes: Vec<i32>) -> Self {
        processes.iter().for_each(|pid| signal(*pid, libc::SIGSTOP));
        Self(processes)
    }
}

impl Drop for Suspended {
    fn drop(&mut self) {
        self.0.iter().rev().for_each(|pid| signal(*pid, libc::SIGCONT));
    }
}

fn signal(pid: i32, signal: i32) {
    // SAFETY: kill(2) touches no memory. It fails for processes that have ended by themselves.
    unsafe { libc::kill(pid, signal) };
}

fn wait_for_end(pids: &[i32]) {
    let begun = Instant::now();
    while pids.iter().any(|pid| Path::new(&format!("/proc/{pid}")).exists()) {
        assert!(begun.elapsed() < Duration::from_secs(60), "processes of PostgreSQL do not end");
        std::thread::sleep(Duration::from_millis(1));
    }
}

fn children_of(parent: i32) -> Vec<i32> {
    let pids = fs::read_dir("/proc").expect("/proc").flatten();
    let pids = pids.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let is_child = |pid: &i32| {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        // The format is `pid (name) state ppid …`. The name may contain any characters.
        stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.split(' ').nth(1) == Some(parent.to_string().as_str()))
    };
    pids.filter(is_child).collect()
}

/// Returns the folder of PostgreSQL's programs.
fn bindir() -> PathBuf {
    static FOLDER: LazyLock<PathBuf> = LazyLock::new(|| server_folder("--bindir"));
    FOLDER.clone()
}

/// Returns the folder that `pg_config` prints for this option. `PGRX_PG_CONFIG_PATH` names the `pg_config` to ask.
pub fn server_folder(option: &str) -> PathBuf {
    let config = std::env::var("PGRX_PG_CONFIG_PATH").unwrap_or("pg_config".to_owned());
    let output = output(Command::new(config).arg(option));
    PathBuf::from(String::from_utf8_lossy(&output.stdout).trim())
}

/// Returns a command that runs as user `postgres` if this process runs as root, because PostgreSQL refuses root.
fn server_program(program: impl AsRef<OsStr>) -> Command {
    let root = fs::metadata("/proc/self").is_ok_and(|me| me.uid() == 0);
    let mut command = if root {
        let mut command = Command::new("runuser");
        command.args(["-u", "postgres", "--"]).arg(program);
        command
    } else {
        Command::new(program)
    };
    command
        // User postgres may not be allowed to enter the current folder.
        .current_dir("/tmp")
        .env("LC_ALL", "C.UTF-8")
        // Tests check that the errors sent to clients contain no backtrace even then.
        .env("RUST_BACKTRACE", "1");
    command
}

fn output(command: &mut Command) -> Output {
    command.output().unwrap_or_else(|e| panic!("cannot run {command:?}: {e}"))
}

/// Runs a command to its end, and panics if it fails.
fn run(command: &mut Command) -> Output {
    let output = output(command);
    assert!(output.status.success(), "{command:?}\n{}", String::from_utf8_lossy(&output.stderr));
    output
}

#[cfg(test)]
mod tests {
    #[test]
    fn defects_are_failed_assertions_crashes_leaks_and_lost_hints() {
        let defective = "\
TRAP: FailedAssertion(\"nkeys == scan->numberOfKeys\", File: \"indexam.c\", Line: 346, PID: 7)
2026-01-01 00:00:00.000 UTC [7] LOG:  00000: server process (PID 8) was terminated by signal 11: Segmentation fault
2026-01-01 00:00:00.000 UTC [7] postgres@t0 WARNING:  01000: buffer refcount leak: [001] (rel=base/5/1, blockNum=0)
2026-01-01 00:00:00.000 UTC [7] WARNING:  01000: queen has replaced a lost delivery hint
2026-01-01 00:00:00.000 UTC [7] postgres@t0 WARNING:  01000: you don't own a lock of type ShareLock";
        let harmless = "\
2026-01-01 00:00:00.000 UTC [7] LOG:  00000: server process (PID 8) was terminated by signal 9: Killed
2026-01-01 00:00:00.000 UTC [7] postgres@t0 WARNING:  01000: there is no usable key
2026-01-01 00:00:00.000 UTC [7] postgres@t0 STATEMENT:  SELECT queen.push('q', '\"buffer refcount leak: \"')";
        assert_eq!(super::defects(&format!("{defective}\n{harmless}")), defective.lines().collect::<Vec<_>>());
    }
}
