//! Each scenario of `run.mjs` is a test. They run in their order, and share a sidecar and a browser: starting those costs
//! more than most scenarios do, and the last one looks at what the others have left.

use libtest_mimic::{Arguments, Failed};
use queen_tests::browser::require_chromium;
use queen_tests::sidecar::Sidecar;
use queen_tests::timing;
use queen_tests::tokens::{ADA, AUTHENTICATION, EVE, GRACE};
use queen_tests::{SUPERUSER, shared_cluster};
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::{Arc, Mutex};

const NEEDS_NODE: &str = "this layer needs the program node: make test-prerequisites";

fn script(http: &Sidecar, database: &str) -> Command {
    let (cluster, mut node) = (shared_cluster(), Command::new("node"));
    node.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/console/run.mjs"))
        .env("CONSOLE_URL", http.url())
        .env("SIDECAR_PID", http.pid().to_string())
        .envs([("PLANNER_TOKEN", GRACE), ("APPROVER_TOKEN", ADA), ("READER_TOKEN", EVE)])
        .env("PSQL", cluster.psql_command(database).get_program())
        .env("PGHOST", cluster.socket_dir())
        .envs([("PGPORT", cluster.port()), ("PGUSER", SUPERUSER), ("PGDATABASE", database)])
        .stdout(Stdio::piped())
        .stderr(Stdio::inherit());
    node
}

fn run(script: &mut Child, scenario: &str) -> Result<(), Failed> {
    writeln!(script.stdin.as_mut().expect("a pipe"), "{scenario}")?;
    let answer =
        BufReader::new(script.stdout.as_mut().expect("a pipe")).lines().next().ok_or("run.mjs has ended")??;
    // The report has the clicks and the time.
    let report = answer.strip_prefix(&format!("ok      {scenario} ")).ok_or(&answer)?;
    print!("{report} ");
    Ok(())
}

fn main() -> ExitCode {
    require_chromium();
    let database = shared_cluster().fresh_database_blocking();
    let key = format!("ALTER DATABASE {database} SET queen.encryption_keys = 'k:{}'", "01".repeat(32));
    assert!(shared_cluster().psql_command(&database).args(["-c", &key]).status().expect("psql").success());
    let http = Sidecar::start_with(shared_cluster(), &database, &AUTHENTICATION);
    let list = script(&http, &database).arg("--list").output().expect(NEEDS_NODE);
    assert!(list.status.success() && !list.stdout.is_empty(), "run.mjs does not list its scenarios");

    let node = script(&http, &database).arg("--stdin").stdin(Stdio::piped()).spawn().expect(NEEDS_NODE);
    let node = Arc::new(Mutex::new(node));
    let trial = |name: &str| {
        let (node, scenario) = (node.clone(), name.to_owned());
        timing::trial(name, move || run(&mut node.lock().expect("the script"), &scenario))
    };
    let trials = String::from_utf8_lossy(&list.stdout).lines().map(trial).collect();
    let conclusion = libtest_mimic::run(&Arguments { test_threads: Some(1), ..Arguments::from_args() }, trials);
    let status = node.lock().expect("the script").wait().expect("the end of the script");
    if status.success() { conclusion.exit_code() } else { ExitCode::FAILURE }
}
