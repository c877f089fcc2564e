//! The sidecar still accepts each request that a release has accepted, and its answer has the same keys. The replay is in
//! `http_replay/`, and `record-http.sh` makes the recordings.

use crate::{UPDATE, database_of, frozen, stderr};
use queen_tests::releases::{grant_singly, with_programs_to_run};
use queen_tests::{SUPERUSER, shared_cluster, sidecar};
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// Its API was not recorded. The examples of its documents have requests.
const WITHOUT_RECORDING: &str = "0.0.1";

/// The sidecar has the fewest rights that worked with the release: those of its role then, each granted by itself.
fn start_replay(release: &str) -> Child {
    let (cluster, database) = (shared_cluster(), database_of(shared_cluster(), release));
    cluster.psql(&database, &grant_singly("queen_sidecar", &database));
    cluster.psql(&database, &format!("GRANT SET ON PARAMETER queen.actor TO {database}"));
    cluster.psql(&database, UPDATE);
    Command::new("python3")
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
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("this test needs python3")
}

#[test]
fn the_requests_that_a_release_accepted_get_the_same_status_and_keys() {
    let replays: Vec<Child> =
        with_programs_to_run().into_iter().filter(|r| *r != WITHOUT_RECORDING).map(start_replay).collect();
    let mut failures = Vec::new();
    for replay in replays {
        let output = replay.wait_with_output().expect("the replay ends");
        print!("{}", String::from_utf8_lossy(&output.stdout));
        if !output.status.success() {
            failures.push(format!("{}\n{}", output.status, stderr(&output)));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
