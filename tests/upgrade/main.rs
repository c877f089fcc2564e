//! What users have stored with any release, and the programs that follow the manual of the last one, work with today's
//! build. `tests/releases/` has the frozen files, so no old build is needed.

mod backups;
mod differences;
#[path = "../docs/examples.rs"]
mod examples;
mod http;
#[path = "../docs/markdown.rs"]
mod markdown;
mod mismatch;
mod owners;
mod plain;
mod postgres;
mod programs;
mod services;
mod shards;
mod single_grants;
mod stored;
mod update;

use queen_tests::releases::{frozen, last as last_release, older};
use queen_tests::{Cluster, SUPERUSER, shared_cluster};
use std::path::Path;
use std::process::{Command, Output};

const CURRENT: &str = env!("CARGO_PKG_VERSION");
const UPDATE: &str = "ALTER EXTENSION queen UPDATE";

/// Returns the first and the last release, and those between them unless they have passed with today's extension.
fn releases() -> Vec<&'static str> {
    if queen_tests::has_passed("each_release") { vec![older()[0], last_release()] } else { older() }
}

/// Creates a database with this version of the extension.
fn database_of(cluster: &Cluster, version: &str) -> String {
    let database = cluster.empty_database();
    cluster.psql(&database, &format!("CREATE EXTENSION queen VERSION '{version}'"));
    database
}

/// Creates a database with a release and its frozen dump in the shared cluster, as `docs/guides/upgrade.md` describes.
/// It also gets the rows that the release had, and that no dump carries.
fn restored(release: &str) -> String {
    let database = database_of(shared_cluster(), release);
    assert_eq!(load_frozen_dump(release, &database), ["schema \"queen\" already exists"]);
    check("load", &database, &["--expect", frozen(release, "expect.json").to_str().expect("a path")]);
    database
}

fn create_roles_of_data_set() {
    let cluster = shared_cluster();
    cluster.once("roles of the dumps", || {
        cluster.psql(SUPERUSER, "CREATE ROLE upg_app; CREATE ROLE upg_operator IN ROLE queen_operator");
    });
}

/// Loads the release's main dump with psql, and returns the errors.
fn load_frozen_dump(release: &str, database: &str) -> Vec<String> {
    create_roles_of_data_set();
    load_dump(&frozen(release, "dump.sql.gz"), database)
}

fn load_dump(archive: &Path, database: &str) -> Vec<String> {
    let cluster = shared_cluster();
    let dump = Command::new("gzip").arg("-dc").arg(archive).output().expect("gzip");
    assert!(dump.status.success());
    let file = std::env::temp_dir().join(format!("queen-upgrade-{}-{database}", std::process::id()));
    // Only psql of August 2025 and later knows \restrict.
    let text = String::from_utf8(dump.stdout).expect("UTF-8");
    let lines = text.split_inclusive('\n').filter(|l| !l.starts_with("\\restrict ") && !l.starts_with("\\unrestrict "));
    std::fs::write(&file, lines.collect::<String>()).expect("write the dump");
    let output = cluster.psql_command(database).arg("-qf").arg(&file).output().expect("psql");
    std::fs::remove_file(file).expect("remove the dump");
    stderr(&output).lines().filter_map(|line| Some(line.split_once("ERROR:  ")?.1.to_owned())).collect()
}

fn dsn(cluster: &Cluster, database: &str) -> String {
    format!("host={} port={} user={SUPERUSER} dbname={database}", cluster.socket_dir().display(), cluster.port())
}

/// Runs a command of `check.py` on a database of the shared cluster.
fn try_check(command: &str, database: &str, arguments: &[&str]) -> (bool, String) {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    let output = Command::new(tests.join("../target/python/bin/python"))
        .arg("-B")
        .arg(tests.join("upgrade/check.py"))
        .args([command, "--dsn", &dsn(shared_cluster(), database)])
        .args(arguments)
        .output()
        .expect("this test needs Python packages: make python-packages");
    (output.status.success(), format!("{}{}", String::from_utf8_lossy(&output.stdout), stderr(&output)))
}

fn check(command: &str, database: &str, arguments: &[&str]) {
    let (passed, output) = try_check(command, database, arguments);
    println!("{command}: {output}");
    assert!(passed, "check.py {command} {arguments:?}");
}

fn assert_catalog_is_fresh(database: &str) {
    let cluster = shared_cluster();
    check("schema", database, &["--same-as", &dsn(cluster, &cluster.fresh_database_blocking())]);
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Returns what psql prints for a statement that must fail.
fn error_of(database: &str, sql: &str) -> String {
    let output = shared_cluster().try_psql(database, sql);
    assert!(!output.status.success(), "{sql}");
    stderr(&output)
}
