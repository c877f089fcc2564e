//! The frozen database of each release arrives whole.

use crate::{CURRENT, UPDATE, assert_catalog_is_fresh, check, frozen, last_release, load_frozen_dump};
use crate::{releases, restored, try_check};
use queen_tests::shared_cluster;
use std::path::Path;

fn update_check_restore_and_check(release: &str, database: &str) {
    let cluster = shared_cluster();
    cluster.psql(database, UPDATE);
    assert_catalog_is_fresh(database);

    let copy = cluster.empty_database();
    cluster.pg_restore(&cluster.pg_dump(database, &[]), &copy, &[]);
    let expect = frozen(release, "expect.json");
    for (database, options) in [(database, &[][..]), (&copy, &["--only-dumped"])] {
        let update = "SELECT updated_from, version FROM queen.version_history WHERE updated_from IS NOT NULL";
        assert_eq!(cluster.psql(database, update), format!("{release}|{CURRENT}"));
        check("check", database, &[&["--expect", expect.to_str().expect("a path")], options].concat());
    }
}

#[test]
fn each_release_is_updated_dumped_and_restored_without_loss() {
    for release in releases() {
        update_check_restore_and_check(release, &restored(release));
    }
}

#[test]
fn a_database_of_the_first_release_is_recognised_although_it_says_0_1_0() {
    let database = restored("0.0.1");
    shared_cluster().psql(&database, "UPDATE pg_extension SET extversion = '0.1.0' WHERE extname = 'queen'");
    update_check_restore_and_check("0.0.1", &database);
}

#[test]
fn the_update_deletes_an_ordered_cursor_that_came_back_beside_a_parallel_one() {
    let (cluster, database) = (shared_cluster(), restored("0.1.0"));
    let count = "SELECT count(*) FROM queen.cursor";
    let ordered = cluster.psql(&database, count);
    cluster.psql(
        &database,
        "INSERT INTO queen.cursor (gid, pid, seq, committed, retries) SELECT DISTINCT gid, pid, 1, -1, 0 FROM queen.parallel_cursor",
    );
    assert_ne!(cluster.psql(&database, count), ordered);
    cluster.psql(&database, UPDATE);
    assert_eq!(cluster.psql(&database, count), ordered);
    check("check", &database, &["--expect", frozen("0.1.0", "expect.json").to_str().expect("a path")]);
}

#[test]
fn a_plain_restore_of_an_old_dump_loses_no_message_and_no_position() {
    let cluster = shared_cluster();
    let state =
        "SELECT p.partition_id, m.offset, m.message_id FROM queen.partitions p, queen.read(p.partition_id, 0, 1000) m
                  WHERE p.queue <> 'up.secret' ORDER BY 1, 2;
                 SELECT queue, consumer_group, partition, settled FROM queen.group_partitions ORDER BY 1, 2, 3";
    for release in releases() {
        let (plain, updated) = (cluster.empty_database(), restored(release));
        load_frozen_dump(release, &plain);
        cluster.psql(&updated, UPDATE);
        let expected = cluster.psql(&updated, state);
        assert!(expected.lines().count() > 100, "{expected}");
        assert_eq!(cluster.psql(&plain, state), expected);

        let losses = "SELECT count(*) FROM queen.verify() WHERE problem LIKE '%restored without its version%'";
        assert_eq!(cluster.psql(&updated, losses), "0");
        assert_eq!(cluster.psql(&plain, losses), if release == "0.0.1" { "1" } else { "0" });
        cluster.psql(&plain, "SELECT queen.finish_restore()");
        assert_eq!(cluster.psql(&plain, losses), "0");
        for database in [&plain, &updated] {
            let hold = cluster.psql(database, "SELECT problem FROM queen.background_problems()");
            assert_eq!(hold, "", "background work is held back after the restore of {release}");
        }
    }
}

/// Such a restore runs nothing of `sql/update/`, so today's library meets the rows as the release has written them.
#[test]
fn a_dump_of_each_later_release_needs_only_a_plain_restore() {
    for release in releases().into_iter().filter(|&release| release != "0.0.1") {
        let database = shared_cluster().empty_database();
        assert_eq!(load_frozen_dump(release, &database), [""; 0]);
        let expect = frozen(release, "expect.json");
        check("check", &database, &["--only-dumped", "--expect", expect.to_str().expect("a path")]);
    }
}

#[test]
fn the_newest_dump_has_something_in_every_table_column_and_option() {
    let newest = last_release();
    let (database, expect) = (restored(newest), frozen(newest, "expect.json"));
    let arguments = ["--expect", expect.to_str().expect("a path")];
    check("gaps", &database, &arguments);

    shared_cluster().psql(&database, "DELETE FROM queen.first_wait; UPDATE queen.timer SET runs_left = NULL");
    let (passed, output) = try_check("gaps", &database, &arguments);
    assert!(!passed && output.contains("nothing in first_wait:") && output.contains("in timer.runs_left:"), "{output}");
}

/// The next release freezes this data set. Without this test, a gap would show only then.
#[test]
fn the_data_set_has_something_in_every_table_column_and_option() {
    let database = shared_cluster().fresh_database_blocking();
    crate::create_roles_of_data_set();
    let expect = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("expect-{}.json", std::process::id()));
    let arguments = ["--expect", expect.to_str().expect("a path")];
    check("fill", &database, &[&arguments[..], &["--freeze"]].concat());
    check("check", &database, &arguments);
    std::fs::remove_file(&expect).expect("the file");
}

/// No function shows every column, so this compares the rows themselves. An update that converts rows lists their table.
#[test]
fn the_update_changes_no_stored_value_of_the_newest_release() {
    let (cluster, database) = (shared_cluster(), restored(last_release()));
    let tables = cluster.psql(
        &database,
        "SELECT c.relname, (SELECT string_agg(quote_ident(attname), ', ') FROM pg_attribute
                             WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped)
           FROM pg_class c WHERE c.relnamespace = 'queen'::regnamespace AND c.relkind = 'r' ORDER BY 1",
    );
    let query = |(table, columns)| {
        format!(
            "SELECT '{table}', md5(string_agg(t::text, '' ORDER BY t::text)) FROM (SELECT {columns} FROM ONLY queen.{table}) t;"
        )
    };
    let hashes: String = tables.lines().filter_map(|line| line.split_once('|')).map(query).collect();
    let before = cluster.psql(&database, &hashes);
    cluster.psql(&database, UPDATE);
    let after = cluster.psql(&database, &hashes);
    let changed = before.lines().zip(after.lines()).filter(|(before, after)| before != after);
    assert_eq!(changed.filter_map(|(line, _)| line.split('|').next()).collect::<Vec<_>>(), ["version_history"]);
}

#[test]
fn what_a_release_has_processed_stops_every_group() {
    for release in releases() {
        let (cluster, database) = (shared_cluster(), restored(release));
        cluster.psql(&database, UPDATE);
        let again = "SELECT bool_or(queen.process_once(consumer, message_id, 'mail')) FROM queen.processed_message
                      WHERE tenant = queen.current_tenant()";
        assert_eq!(cluster.psql(&database, again), "f", "{release}");
    }
}
