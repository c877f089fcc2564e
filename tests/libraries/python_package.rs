//! Runs the tests of the Python package `queen-jobs`. Each file in `clients/python/tests` is a test with its own database.

use libtest_mimic::{Arguments, Failed, Trial};
use queen_tests::timing;
use queen_tests::{SUPERUSER, shared_cluster};
use std::process::Command;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

pub fn trials() -> Vec<Trial> {
    let files = std::fs::read_dir(format!("{ROOT}/clients/python/tests")).expect("the package's tests").flatten();
    let name = |file: std::fs::DirEntry| Some(file.file_name().to_str()?.strip_suffix(".py")?.to_owned());
    let mut names: Vec<String> = files.filter_map(name).filter(|name| name.starts_with("test_")).collect();
    assert!(!names.is_empty());
    names.sort();
    names.into_iter().map(|name| timing::trial(format!("python_package::{name}"), move || run(&name))).collect()
}

fn run(name: &str) -> Result<(), Failed> {
    let cluster = shared_cluster();
    let (host, port) = (cluster.socket_dir().display(), cluster.port());
    let database = cluster.fresh_database_blocking();
    // `--skip python_package::FILE::FUNCTION` leaves out a part of a file.
    let (skipped, prefix) = (Arguments::from_args().skip, format!("python_package::{name}::"));
    let skipped = skipped.iter().filter_map(|part| part.strip_prefix(&prefix));
    let output = Command::new(format!("{ROOT}/target/python/bin/pytest"))
        .args(["-p", "no:cacheprovider", &format!("tests/{name}.py")])
        .args(skipped.map(|function| format!("--deselect=tests/{name}.py::{function}")))
        .current_dir(format!("{ROOT}/clients/python"))
        .env("DATABASE_URL", format!("host={host} port={port} user={SUPERUSER} dbname={database}"))
        .output()
        .expect("this test needs Python packages: make python-packages");
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stdout).into()) }
}
