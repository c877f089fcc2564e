//! Runs the commands of docs/guides/several-servers.md with Patroni and etcd.

use queen_tests::{report_missing_program, sidecar};
use std::process::Command;

#[test]
fn documented_setup_continues_if_a_machine_dies() {
    let needs = "command -v patroni etcd curl && unshare --net --mount --pid --fork true";
    if !Command::new("sh").args(["-c", needs]).output().expect("sh").status.success() {
        report_missing_program("Patroni needs root, and the packages patroni and etcd-server.");
        return;
    }
    let output = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/failover/patroni.sh"))
        .arg(std::env::var("PGRX_PG_CONFIG_PATH").unwrap_or("pg_config".to_owned()))
        .arg(std::fs::canonicalize(sidecar::program()).expect("the sidecar's program"))
        .output()
        .expect("patroni.sh");
    let text = String::from_utf8_lossy(&output.stdout);
    println!("{text}");
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
}
