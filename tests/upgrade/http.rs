//! The sidecar still accepts each request that the last release has accepted, and its answer has the same keys. The replay is in
//! `http_replay/`, and `record-http.sh` makes the recordings.

use crate::{UPDATE, database_of, frozen, last_release, stderr};
use queen_tests::releases::grant_singly;
use queen_tests::{SUPERUSER, shared_cluster, sidecar};
use std::path::Path;
use std::process::Command;

/// The sidecar has the fewest rights that worked with the release: those of its role then, each granted by itself.
#[test]
fn the_requests_that_a_release_accepted_get_the_same_status_and_keys() {
    let release = last_release();
    let (cluster, database) = (shared_cluster(), database_of(shared_cluster(), release));
    cluster.psql(&database, &grant_singly("queen_sidecar", &database));
    cluster.psql(&database, &format!("GRANT SET ON PARAMETER queen.actor TO {database}"));
    cluster.psql(&database, UPDATE);
    let output = Command::new("python3")
        .arg("-B")
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("upgrade/http_replay/main.py"))
        .arg("replay")
        .arg(frozen(release, ""))
        .args(["--database", &database, "--program"])
        .arg(sidecar::program())
        .arg("--psql")
        .arg(cluster.psql_command(SUPERUSER).get_program())
        .env("PGHOST", cluster.socket_dir())
        .env("PGPORT", cluster.port())
        .env("PGUSER", SUPERUSER)
        .env_remove("PGOPTIONS")
        .output()
        .expect("this test needs python3");
    print!("{}", String::from_utf8_lossy(&output.stdout));
    assert!(output.status.success(), "{}\n{}", output.status, stderr(&output));
}
