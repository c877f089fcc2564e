//! Runs the tests of the package in `clients/typescript`, which `make typescript-packages` compiles.

use crate::NODE;
use libtest_mimic::Trial;
use queen_tests::shared_cluster;
use std::path::Path;
use std::process::Command;

const PACKAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../clients/typescript");

/// Returns a trial for each file with tests.
pub fn trials() -> Vec<Trial> {
    let files = std::fs::read_dir(format!("{PACKAGE}/test")).unwrap().map(|file| file.unwrap().file_name());
    let names = files.filter_map(|file| Some(file.to_str()?.strip_suffix(".test.ts")?.to_owned()));
    names.map(|name| Trial::test(format!("typescript_package::{name}"), move || Ok(run(&name)?))).collect()
}

fn run(name: &str) -> Result<(), String> {
    let cluster = shared_cluster();
    let (host, port) = (cluster.socket_dir().display(), cluster.port());
    let database = cluster.fresh_database_blocking();
    let folder_of_node = Path::new(NODE).parent().unwrap().display();
    // A long run tells the story of the orders four times, and each waits for a lease.
    let limit = format!("--test-timeout={}", if name == "orders" && crate::is_long() { 2_400_000 } else { 600_000 });
    let output = Command::new(NODE)
        .args(["--test", "--test-reporter=spec", &limit, &format!("build/{name}.test.js")])
        .current_dir(PACKAGE)
        .env("PATH", format!("{folder_of_node}:{}", std::env::var("PATH").unwrap_or_default()))
        .env("DATABASE_URL", format!("postgresql://postgres@/{database}?host={host}&port={port}"))
        .output()
        .expect("this test needs Node.js: make typescript-packages");
    if output.status.success() {
        return Ok(());
    }
    Err(format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr)))
}
