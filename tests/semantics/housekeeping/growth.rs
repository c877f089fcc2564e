//! Steady traffic with ever new keys leads to a steady size.

use super::bounds::run_round;
use crate::support::Db;
use queen_tests::clock::Clock;
use std::collections::BTreeMap;
use std::time::Duration;

const DAY: Duration = Duration::from_secs(86_400);

/// The tables that grow with failures, each with its reason. "What grows" in `docs/guides/operate.md` tells users of them.
const GROWING: [(&str, &str); 4] = [
    ("dead_letter_record", "only a person deletes a dead letter, also a closed one"),
    ("dlq_event", "the audit log keeps each decision about a dead letter"),
    ("replay_item", "it ends with its plan"),
    ("replay_plan", "it is a part of the audit log, and stays without queen.audit_log_days"),
];

const TABLES: &str = "pg_class WHERE relnamespace = 'queen'::regnamespace AND relkind = 'r'";

async fn shop() -> (Db, Clock) {
    let (db, clock) = Db::with_clock().await;
    db.run(include_str!("growth.sql")).await;
    (db, clock)
}

/// One round empties a partition, and the next removes it.
async fn keep_house(db: &Db) {
    run_round(db).await;
    run_round(db).await;
}

async fn rows_by_table(db: &Db) -> BTreeMap<String, i64> {
    let count = "format('SELECT %L, count(*) FROM %s', relname, oid::regclass)";
    let query =
        db.rows(&format!("SELECT string_agg({count}, ' UNION ALL ') FROM {TABLES} AND relname <> 'reserve'")).await;
    // The reserve has five rows for each page of partitions, whose number depends on vacuum.
    let reserve = "SELECT 'reserve', count(*) - 5 * pg_relation_size('queen.partition') / 8192 FROM queen.reserve";
    let rows = db.rows(&format!("{query} UNION ALL {reserve}")).await;
    rows.lines()
        .map(|line| line.split_once('|').unwrap())
        .map(|(table, n)| (table.to_owned(), n.parse().unwrap()))
        .collect()
}

/// Leaves dead letters that were discarded, replayed by a plan, and replayed directly.
async fn work_with_failures(db: &Db, clock: &Clock, day: u32) {
    db.run(&format!("CALL publish({day}, 280, 2, is_mixed => true)")).await;
    db.run(&format!("CALL enqueue({day})")).await;
    db.run("CALL subscribe('billing', has_faults => true)").await;
    db.run("CALL work(has_faults => true)").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.blocked_keys").await, "3");
    let one = "ARRAY(SELECT dlq_id FROM queen.blocked_keys ORDER BY partition LIMIT 1)";
    db.run(&format!("SELECT queen.dlq_discard({one}, cause => 'test', note => 'of no use')")).await;
    db.run(&format!("SELECT queen.dlq_run((queen.dlq_plan('r', 'c', {one}, canary => 0) ->> 'planId')::uuid)")).await;
    db.run("CALL queen.run_replays(60000)").await;
    db.run("SELECT queen.dlq_move_all('shop'), queen.dlq_move_all('signups'), queen.record_counts()").await;
    clock.advance(Duration::from_secs(3600));
    db.run("CALL queen.run_timers()").await;
    db.run("CALL subscribe('billing', has_faults => false)").await;
    db.run("CALL subscribe('search', has_faults => false)").await;
    db.run("CALL work(has_faults => false)").await;
    assert_eq!(db.rows("SELECT sum(pending) FROM queen.consumer_groups").await, "0");
}

#[tokio::test]
async fn each_table_levels_off_or_has_a_reason_to_grow() {
    const ROUNDS: u32 = 7;
    let (db, clock) = shop().await;
    let mut halves = Vec::new();
    for round in 1..=2 * ROUNDS {
        clock.advance(6 * DAY);
        work_with_failures(&db, &clock, round).await;
        keep_house(&db).await;
        if round % ROUNDS == 0 {
            halves.push(rows_by_table(&db).await);
        }
    }
    // A leak adds at least a row in each round.
    let grown = halves[1].iter().filter(|&(table, rows)| rows - halves[0][table] >= i64::from(ROUNDS));
    assert_eq!(Vec::from_iter(grown.map(|(table, _)| table)), GROWING.map(|(table, _)| table), "{halves:?}");
    db.verify().await;
}

#[tokio::test]
async fn closed_dead_letters_can_be_read_and_erased_after_their_partitions_have_gone() {
    let (db, clock) = shop().await;
    work_with_failures(&db, &clock, 1).await;
    clock.advance(8 * DAY);
    db.run("SELECT queen.maintain()").await;
    let answers = "SELECT r.status, queen.job_state('shop', r.message_id, 'billing'), life -> 'address', life -> 'deadLetters', life -> 'events',
                          (SELECT (i.to_queue, i.to_partition, i.state) FROM queen.replay_plans p, queen.dlq_plan_records(p.plan_id) i)
                     FROM queen.dead_letter_record r, queen.message_life(r.partition_id, r.at_offset) life ORDER BY r.id";
    let before = db.rows(answers).await;
    assert_eq!(before.lines().count(), 2);
    keep_house(&db).await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.partitions WHERE queue = 'shop'").await, "0");
    assert_eq!(db.rows(answers).await, before);
    db.verify().await;
    assert_eq!(
        db.rows("SELECT queen.erase('shop', partition => 'order-1-2', reason => 'asked') ->> 'deadLetters'").await,
        "1"
    );
}

/// 0.5.0 has left such rows of every removed key.
#[tokio::test]
async fn leftovers_behind_the_search_go_although_new_keys_outrun_it() {
    let (db, _) = shop().await;
    for day in 0..4 {
        db.run(&format!("CALL publish({day}, 200, 1, is_mixed => true)")).await;
        db.run("CALL subscribe('billing', has_faults => false)").await;
        run_round(&db).await;
        if day == 0 {
            db.run("DELETE FROM queen.partition WHERE name = 'order-0-3'").await;
        }
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.ignored_event").await, "399");
}

/// Prints the table of "Plan the disk" in `docs/guides/production.md`.
#[tokio::test]
async fn bytes_on_disk_level_off_after_a_month() {
    const EVENTS_PER_DAY: u32 = 900;
    for (groups, per_key) in [(&["billing"][..], 1), (&["billing", "inventory", "search"], 3)] {
        let (db, clock) = shop().await;
        let size = async |tables: &str| -> f64 {
            let sum = format!("SELECT sum(pg_total_relation_size(oid)) FROM {TABLES} AND relname ~ '{tables}'");
            db.rows(&sum).await.parse().unwrap()
        };
        let vacuum = db.rows(&format!("SELECT 'VACUUM ' || string_agg(oid::regclass::text, ', ') FROM {TABLES}")).await;
        keep_house(&db).await;
        let (empty, mut sizes) = (size("").await, Vec::new());
        for day in 1..=45 {
            clock.advance(DAY);
            keep_house(&db).await;
            db.run(&vacuum).await;
            db.run(&format!("CALL publish({day}, {EVENTS_PER_DAY}, {per_key}, is_mixed => false)")).await;
            for group in groups {
                db.run(&format!("CALL subscribe('{group}', has_faults => false)")).await;
            }
            if [7, 30, 45].contains(&day) {
                let stored: f64 = db.rows("SELECT messages FROM queen.queues").await.parse().unwrap();
                let (all, marks) = ((size("").await - empty) / stored, size("^processed_in_group").await / stored);
                println!(
                    "{groups:?}, day {day}: {all:.0} bytes for each of {stored} stored events, {marks:.0} of them for once"
                );
                sizes.push(all);
            }
        }
        assert!(sizes[2] < 1.15 * sizes[1], "{sizes:?}");
    }
}
