//! Runs the tests of the package in `clients/typescript`, which `make typescript-packages` compiles.

use crate::NODE;
use libtest_mimic::Trial;
use queen_tests::shared_cluster;
use queen_tests::timing;
use std::path::Path;
use std::process::Command;

const PACKAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../clients/typescript");

/// Returns a trial for each file with tests.
pub fn trials() -> Vec<Trial> {
    let files = std::fs::read_dir(format!("{PACKAGE}/test")).unwrap().map(|file| file.unwrap().file_name());
    let names = files.filter_map(|file| Some(file.to_str()?.strip_suffix(".test.ts")?.to_owned()));
    names.map(|name| timing::trial(format!("typescript_package::{name}"), move || Ok(run(&name)?))).collect()
}

fn run(name: &str) -> Result<(), String> {
    assert!(Path::new(NODE).exists(), "this test needs Node.js: make typescript-packages");
    let cluster = shared_cluster();
    let (host, port) = (cluster.socket_dir().display(), cluster.port());
    let database = cluster.fresh_database_blocking();
    let folder_of_node = Path::new(NODE).parent().unwrap().display();
    // A long run tells the story of the orders four times, and each waits for a lease.
    let limit = if name == "orders" && crate::is_long() { "40m" } else { "10m" };
    // The option `--test-timeout` limits each test, but not a file that an open connection keeps alive after them.
    let output = Command::new("timeout")
        .args(["--foreground", "--verbose", limit, NODE, "--test", &format!("build/{name}.test.js")])
        .current_dir(PACKAGE)
        .env("PATH", format!("{folder_of_node}:{}", std::env::var("PATH").unwrap_or_default()))
        .env("DATABASE_URL", format!("postgresql://postgres@/{database}?host={host}&port={port}"))
        .output()
        .expect("this test needs the program timeout");
    if output.status.success() {
        return Ok(());
    }
    Err(format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr)))
}
