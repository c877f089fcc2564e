//! `pg_upgrade` keeps all data, also if background work is due. `make test-versions` repeats this from 15 to 18.

use crate::stderr;
use queen_tests::{SUPERUSER, shared_cluster};
use std::process::Command;

#[test]
fn pg_upgrade_leaves_due_work_to_the_new_server() {
    let programs = shared_cluster().psql(SUPERUSER, "SELECT setting FROM pg_config WHERE name = 'BINDIR'");
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/test-pg-upgrade.sh");
    let output = Command::new(script).args([&programs, &programs]).output().expect("the script");
    assert!(output.status.success(), "{}{}", String::from_utf8_lossy(&output.stdout), stderr(&output));
}
