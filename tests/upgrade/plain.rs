//! A database of 0.8.0 that has never called `use_defaults` loses nothing to the recommended defaults. Its messages are
//! over a year old. `plain_checks.py` has the checks.

use crate::{UPDATE, check, database_of, frozen, load_dump, restored, stderr};
use queen_tests::shared_cluster;

const RELEASE: &str = "0.8.0";

fn restored_into_its_release() -> String {
    let database = database_of(shared_cluster(), RELEASE);
    assert_eq!(load_dump(&frozen(RELEASE, "plain.sql.gz"), &database), ["schema \"queen\" already exists"]);
    database
}

fn assert_whole(database: &str) {
    check("check", database, &["--expect", frozen(RELEASE, "plain.json").to_str().expect("a path")]);
}

#[test]
fn nothing_is_deleted_or_buried_after_an_update() {
    let database = restored_into_its_release();
    shared_cluster().psql(&database, UPDATE);
    assert_whole(&database);
}

#[test]
fn nothing_is_deleted_or_buried_after_a_plain_restore() {
    let database = shared_cluster().empty_database();
    assert_eq!(load_dump(&frozen(RELEASE, "plain.sql.gz"), &database), [""; 0]);
    assert_whole(&database);
}

#[test]
fn the_update_warns_only_a_database_with_queues_that_has_never_called_use_defaults() {
    let warnings = |database: String| {
        let output = shared_cluster().try_psql(&database, UPDATE);
        assert!(output.status.success(), "{}", stderr(&output));
        stderr(&output).lines().filter(|line| line.starts_with("WARNING:") && line.contains("recommended")).count()
    };
    let without_call = [restored_into_its_release(), restored("0.3.0")];
    assert_eq!(without_call.map(warnings), [1, 1]);
    let others = [restored("0.4.0"), restored(RELEASE), database_of(shared_cluster(), RELEASE)];
    assert_eq!(others.map(warnings), [0, 0, 0]);
}
