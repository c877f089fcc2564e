//! A call tells what groups will repeat, skip or lack, and is silent if there is nothing.

use super::*;

const MOVE: &str = "SELECT queen.dlq_move_v1(id) -> 'warnings' FROM queen.dlq('q', 'g')";

async fn pass_days(db: &Db, days: i32) {
    db.run(&format!("SELECT pg_sleep({days} * 86400)")).await;
    db.run("SELECT queen.maintain()").await;
}

/// Undoes the call. An empty text demands silence, and any other exactly one warning.
#[track_caller]
fn assert_warns(db: &Db, sql: &str, text: &str) {
    let said = db.notices(&format!("BEGIN; {sql}; ROLLBACK"));
    let is_right = said.contains(text) && said.matches("WARNING").count() == usize::from(!text.is_empty());
    assert!(is_right && !said.contains("ERROR"), "{sql}: {said}");
}

#[track_caller]
fn assert_seek_warns(db: &Db, target: &str, text: &str) {
    for (function, more) in [("seek", ", allow_skip => true"), ("seek_preview", "")] {
        assert_warns(db, &format!("SELECT queen.{function}('q', 'g', {target}{more})"), text);
    }
}

fn plan(arguments: &str) -> String {
    format!("SELECT queen.dlq_plan('why', 'how', ARRAY[id], dry_run => true {arguments}) FROM queen.dlq('q', 'g')")
}

fn discards(cause: &str) -> [String; 3] {
    let dry =
        |selection| format!("SELECT queen.dlq_discard({selection}, cause => '{cause}', note => 'n', dry_run => true)");
    [discard(cause), dry("ARRAY(SELECT id FROM queen.dlq('q'))"), dry(r#"filter => '{"queue": "q"}'"#)]
}

fn declaration(group: &str, settings: Value) -> String {
    format!("SELECT queen.declare_events('q', '{group}', '{}')", subscriber(settings))
}

#[tokio::test]
async fn dead_letters_ahead_of_the_cursor_count_once_while_they_are_open() {
    let db = Db::new().await;
    start(&db, "{}").await;
    db.run(r#"SELECT queen.fail_jobs('{"queue": "q", "state": "waiting"}')"#).await;
    assert_warns(&db, "SELECT queen.erase('q', 'k', 'why')", "loses 3 message(s)");
    db.run("SELECT queen.dlq_discard(ARRAY[id], 'test', 'n') FROM queen.dlq('q') WHERE transaction_id = 'a'").await;
    assert_seek_warns(&db, "to_end => true", "dead letters of 1 blocked key(s)");
    db.run(&discard("test")).await;
    assert_seek_warns(&db, "to_end => true", "");
}

#[tokio::test]
async fn a_drop_warns_of_swapped_arguments() {
    let db = Db::new().await;
    start(&db, "{}").await;
    assert_warns(&db, "SELECT queen.drop_consumer_group('q', 'g')", "pass the group first");
    assert_warns(&db, "SELECT queen.drop_consumer_group('gone', 'q'), queen.drop_consumer_group('g', 'gone')", "");
}

#[tokio::test]
async fn a_rebuild_counts_deleted_events_also_in_idle_and_removed_keys() {
    let db = Db::new().await;
    db.run("SET queen.summary_min_partitions = 1").await;
    start(&db, r#"{"completedRetentionSeconds": 604800}"#).await;
    publish(&db, "removed", "x").await;
    let strict = json!({"rebuildOf": "g"});
    assert_eq!(declare(&db, "early", strict.clone()).await, "[]");
    drain(&db, "early").await;
    drain(&db, "g").await;
    publish(&db, "k", "d").await;
    for days in [8, 40, 40] {
        pass_days(&db, days).await;
        db.run("CALL queen.run_maintenance()").await;
        let (state, text) = db.error(&declaration("r", strict.clone())).await;
        assert!(state == "QN006" && text.contains("deleted 4 event(s), and 1 are stored"), "{text}");
    }
    assert_eq!(db.rows("SELECT name FROM queen.partition").await, "k");
    assert_eq!(declare(&db, "r", json!({"rebuildOf": "g", "start": "oldest"})).await, "[]");
    assert_eq!(declare(&db, "r", strict).await, "[]", "a restart");
    let answer = db.rows(&declaration("s", json!({"rebuildOf": "g", "start": "oldest"}))).await;
    assert!(answer.contains(r#""notes": []"#) && answer.contains("it lacks 4"), "{answer}");
    assert_seek_warns(&db, "to_timestamp => '-infinity'", "deleted at least 4 ");
    assert_seek_warns(&db, "to_timestamp => '2020-01-01'", "deleted at least 4 ");
    assert_warns(&db, "SELECT queen.seek('q', 'new', to_timestamp => '-infinity')", "deleted at least 4 ");
    for (days, text) in [(30, "lacks up to 4 "), (6, "")] {
        assert_warns(
            &db,
            &format!("SELECT queen.seek('q', 'new', to_timestamp => now() - interval '{days} days')"),
            text,
        );
    }
    let settings = subscriber(json!({"rebuildOf": "g"}));
    assert_eq!(db.sqlstate(&format!("SELECT queen.pop_events('q', 'popped', '{settings}')")).await, "QN006");
    db.run("SELECT queen.erase('q', 'k', 'request')").await;
    assert_seek_warns(&db, "to_timestamp => '-infinity'", "deleted at least 4 ");
}

#[tokio::test]
async fn start_counts_only_for_a_new_group_and_a_renamed_one_is_refused() {
    let db = Db::new().await;
    publish(&db, "k", "a b").await;
    assert!(db.rows(&declaration("g", json!({}))).await.contains("starts with 2 stored"));
    assert_eq!(declare(&db, "same deployment", json!({})).await, "[]");
    pass_days(&db, 1).await;
    for settings in [json!({}), json!({"refuseGap": true}), json!({"refuseGap": false})] {
        assert!(db.error(&declaration("renamed", settings)).await.1.contains("2 stored event(s). Another group"));
    }
    for (group, start) in [("g", "now"), ("mail", "now"), ("mail", "oldest"), ("search", "oldest")] {
        assert_eq!(declare(&db, group, json!({"start": start})).await, "[]");
    }
    pass_days(&db, 1).await;
    publish(&db, "k", "c").await;
    assert_eq!([drain(&db, "g").await, drain(&db, "mail").await, drain(&db, "search").await], ["a b c", "c", "a b c"]);
    for settings in [json!({"start": "latest"}), json!({"start": "now", "rebuildOf": "g"})] {
        assert_eq!(db.sqlstate(&declaration("bad", settings)).await, "QN006");
    }
}

#[tokio::test]
async fn a_prepared_group_blocks_or_is_warned_once_unless_somebody_has_chosen() {
    let db = Db::new().await;
    let seek = "SELECT queen.seek('q', 'g', to_end => true)";
    for (preparation, warns, followers) in [
        (seek, false, ""),
        ("SELECT queen.pop('q', 'g')", false, ""),
        (&set_blocking("false"), false, "b"),
        (&declaration("g", json!({"ordered": false})), true, "b"),
    ] {
        db.run("SELECT queen.drop_queue('q')").await;
        db.configure("q", "{}").await;
        db.run(preparation).await;
        assert_eq!(declare(&db, "g", json!({})).await.contains("does not hold back"), warns, "{preparation}");
        db.run("SELECT pg_sleep(1)").await;
        assert_eq!(declare(&db, "g", json!({})).await, "[]");
        publish(&db, "k", "a b").await;
        assert_eq!([fail_next(&db, "g").await, drain(&db, "g").await], ["a", followers], "{preparation}");
    }
}

#[tokio::test]
async fn a_seek_a_drop_and_an_erasure_count_unhandled_events() {
    let db = Db::new().await;
    start_blocked(&db, "{}").await;
    pass_days(&db, 2).await;
    publish(&db, "k", "d").await;
    let yesterday = "to_timestamp => now() - interval '1 day'";
    let drop = "SELECT queen.drop_consumer_group('g')";
    let erase = |is_dry| format!("SELECT queen.erase('q', 'k', 'request', {is_dry}) -> 'warnings'");
    assert_seek_warns(&db, yesterday, "skips 2 message(s)");
    assert_warns(&db, drop, "abandons 3 message(s) that it has not handled, and the dead letters of 1 blocked");
    assert_warns(&db, &erase(false), "loses 4 message(s)");
    assert!(db.rows(&erase(true)).await.contains("loses 4 message(s)"));
    assert_warns(&db, "SELECT queen.seek('q', 'new', to_end => true)", "");
    assert_warns(&db, &format!("{}; {drop}", declaration("r", json!({"rebuildOf": "g"}))), "");

    assert_eq!([db.rows(MOVE).await, drain(&db, "g").await], ["~", "a b c d"]);
    for target in [yesterday, "to_end => true", "to_timestamp => '-infinity'"] {
        assert_seek_warns(&db, target, "");
    }
    assert_warns(&db, &erase(false), "");
    assert_warns(&db, drop, "");
}

#[queen_tests::on_both_engines]
async fn a_seek_or_a_replay_counts_what_is_older_than_the_marks() {
    let db = Db::new().await;
    db.run(&queen_tests::alter_database(&db.name, &[("queen.processed_message_days", "30")])).await;
    db.run("SET queen.processed_message_days = 30").await;
    db.configure("q", r#"{"completedRetentionSeconds": 0, "replayTo": "all"}"#).await;
    publish(&db, "k", "a b").await;
    drain(&db, "g").await;
    db.run("SELECT queen.process_once('c', gen_random_uuid(), 'g')").await;
    db.run("SELECT queen.seek('q', 'failing', to_timestamp => '-infinity')").await;
    db.run("SELECT queen.configure_group('q', 'failing', '{\"parallel\": \"all\"}')").await;
    fail_next(&db, "failing").await;
    publish(&db, "k", "unhandled").await;
    let replay = "SELECT queen.dlq_move_all('q')";
    let planned = |to| format!("SELECT queen.dlq_plan_for('{to}', 'why', 'how', ARRAY[id]) FROM queen.dlq('q')");
    let check = |of_seek, of_replay| {
        assert_seek_warns(&db, "to_timestamp => '-infinity'", of_seek);
        assert_warns(&db, "SELECT queen.drop_consumer_group('g', 'q', false)", of_seek);
        assert_warns(&db, replay, of_replay);
        assert_warns(&db, &planned("all"), of_replay);
        assert_warns(&db, &planned("group"), "");
    };
    pass_days(&db, 29).await;
    check("", "");
    pass_days(&db, 2).await;
    check("gets 2 message(s) again", r#""g" of the queue "q" gets 1 message(s) again"#);
}

#[tokio::test]
async fn a_late_rewind_is_silent_if_the_marks_follow_the_retention() {
    let db = Db::new().await;
    start(&db, r#"{"completedRetentionSeconds": 0}"#).await;
    drain(&db, "g").await;
    db.run("SELECT queen.process_once('c', gen_random_uuid(), 'g')").await;
    pass_days(&db, 40).await;
    assert_seek_warns(&db, "to_timestamp => '-infinity'", "");
}

#[tokio::test]
async fn whatever_frees_a_key_counts_its_deleted_followers() {
    let db = Db::new().await;
    start_blocked(&db, r#"{"retentionSeconds": 2592000}"#).await;
    let replays = [MOVE.to_owned(), "SELECT queen.dlq_move_all('q')".to_owned(), repair("A"), plan("")];
    let gap = "without 2 message(s) that retention has deleted while they waited in 1 blocked";
    for (days, text) in [(29, ""), (4, gap)] {
        pass_days(&db, days).await;
        replays.iter().chain(&discards("test")).for_each(|sql| assert_warns(&db, sql, text));
    }
    assert!(db.notices("BEGIN; SELECT queen.dlq_purge('q'); ROLLBACK").contains(gap));
    assert!(db.rows(MOVE).await.contains(gap));
}

#[tokio::test]
async fn a_repair_that_its_group_would_ignore_is_refused() {
    let db = Db::new().await;
    start_blocked(&db, "{}").await;
    declare(&db, "g", json!({})).await;
    let typo = r#"'{"type": "typo"}'"#;
    for call in [
        format!("dlq_repair(id, {typo}, 'why')"),
        format!("dlq_repair(id, {typo}, 'why', 'q', 'other key')"),
        format!("dlq_plan('why', 'how', ARRAY[id], repair => {typo})"),
        format!("dlq_plan('why', 'how', ARRAY[id], repair => {typo}, dry_run => true)"),
    ] {
        let (code, message) = db.error(&format!("SELECT queen.{call} FROM queen.dlq('q', 'g')")).await;
        assert!(code == "QN002" && message.contains("no handler") && !message.contains("typo"), "{call}: {message}");
    }
    assert_eq!(db.rows("SELECT status FROM queen.dlq('q', 'g')").await, "pending");
    assert_warns(&db, &format!("SELECT queen.dlq_repair(id, {typo}, 'why', 'elsewhere') FROM queen.dlq('q', 'g')"), "");
    db.run(&repair("A")).await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.dlq('q', 'g')").await, "0");
}

#[tokio::test]
async fn a_decision_warns_of_a_rebuild_that_has_begun() {
    let db = Db::new().await;
    start_blocked(&db, "{}").await;
    declare(&db, "g", json!({})).await;
    let repairs = [repair("A"), plan(r#", repair => '{"type": "t"}'"#)];
    for sql in &repairs {
        assert_warns(&db, sql, "");
    }
    declare(&db, "r", json!({"rebuildOf": "g"})).await;
    for sql in repairs.iter().chain(&discards("test")) {
        assert_warns(&db, sql, r#""r" of the queue "q" is a rebuild"#);
    }
    [MOVE.to_owned(), plan("")].iter().chain(&discards("satisfied")).for_each(|sql| assert_warns(&db, sql, ""));
}

#[tokio::test]
async fn erased_events_are_no_gap() {
    let db = Db::new().await;
    start(&db, "{}").await;
    publish(&db, "other", "x").await;
    db.run("SELECT queen.erase('q', 'k', 'request')").await;
    assert_eq!(declare(&db, "r", json!({"rebuildOf": "g"})).await, "[]");
    assert_seek_warns(&db, "to_timestamp => '-infinity'", "");
    assert_seek_warns(&db, "to_timestamp => '-infinity', partition => 'k'", "");
    db.verify().await;
    db.run("SELECT queen.drop_queue('q')").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.trimmed").await, "0");
}

#[queen_tests::on_both_engines]
async fn an_erasure_counts_a_dead_letter_once_after_a_seek_back() {
    let db = Db::new().await;
    db.run("SELECT queen.push('q', to_jsonb(n), 'k') FROM generate_series(1, 3) n").await;
    let pop = "queen.pop('q', 'g', batch => 1, subscription_mode => 'all')";
    db.run(&format!("SELECT queen.nack(lease_id, transaction_id, status => 'dlq') FROM {pop}")).await;
    let erase = "SELECT queen.erase('q', 'k', 'request')";
    assert_warns(&db, erase, "loses 3 message(s)");
    db.run("SELECT queen.seek('q', 'g', to_timestamp => '-infinity')").await;
    assert_warns(&db, erase, "loses 3 message(s)");
    db.run("SELECT queen.pop('q', 'g')").await;
    assert_warns(&db, erase, "loses 3 message(s)");
}

#[tokio::test]
async fn a_dead_letter_without_followers_counts_as_unhandled() {
    let db = Db::new().await;
    db.run("SET queen.summary_min_partitions = 1").await;
    let erase = "SELECT queen.erase('q', 'k', 'request')";
    for (blocks, of_seek) in [("true", "without the dead letters of 1 blocked key(s)"), ("false", "")] {
        db.run(&format!("SELECT queen.drop_queue('q'); {}", set_blocking(blocks))).await;
        publish(&db, "k", "a").await;
        fail_next(&db, "g").await;
        pass_days(&db, 1).await;
        assert_seek_warns(&db, "to_timestamp => now()", of_seek);
        let said = db.notices("BEGIN; SELECT queen.seek('q', 'g', to_timestamp => now()); ROLLBACK");
        assert_eq!(
            said.contains("would go on without the dead letters of 1 blocked key(s)"),
            blocks == "true",
            "{said}"
        );
        assert_seek_warns(&db, "to_timestamp => '-infinity'", "gets 1 message(s) again that have open dead letters");
        assert_warns(&db, erase, "loses 1 message(s)");
        db.run(&discard("test")).await;
        assert_warns(&db, erase, "");
    }
}

#[tokio::test]
async fn the_first_subscriber_is_refused_if_its_prepared_group_stands_elsewhere() {
    let db = Db::new().await;
    publish(&db, "k", "a b").await;
    for (mode, start, text) in [
        ("all", "now", "gets 2 stored"),
        ("new", "oldest", "is past 2 stored"),
        ("all", "oldest", ""),
        ("new", "now", ""),
    ] {
        let (group, settings) = (format!("{mode} {start}"), json!({"start": start, "blockOnDeadLetter": true}));
        db.run(&format!("SELECT queen.configure_group('q', '{group}', subscription_mode => '{mode}')")).await;
        if !text.is_empty() {
            assert!(db.error(&declaration(&group, settings.clone())).await.1.contains(text), "{group}");
            assert_eq!(declare(&db, &group, json!({"blockOnDeadLetter": true})).await, "[]");
        }
        assert_eq!(declare(&db, &group, settings).await, "[]");
    }
    assert!(!db.notices(&declaration("late", json!({"start": "now"}))).contains("queen.seek"));
}

#[tokio::test]
async fn messages_that_a_group_would_never_get_do_not_count() {
    let db = Db::new().await;
    start_blocked(&db, "{}").await;
    db.run(MOVE).await;
    assert!(db.rows(&declaration("new", json!({}))).await.contains("starts with 3 stored"));
    publish(&db, "own", "x y").await;
    for text in ["abandons 1 ", ""] {
        db.run("SELECT queen.pop('q', 'named', 1, 'own', auto_ack => true, subscription_mode => 'all')").await;
        assert_warns(&db, "SELECT queen.drop_consumer_group('named')", text);
    }
}

#[tokio::test]
async fn a_replay_to_all_groups_reads_no_other_queue() {
    let db = Db::new().await;
    start_blocked(&db, r#"{"replayTo": "all"}"#).await;
    db.run("SELECT queen.configure('q' || n), queen.configure_group('q', 'g' || n % 5) FROM generate_series(1, 60) n")
        .await;
    let scans = "SELECT pg_stat_get_xact_numscans('queen.subscription_qid_name_key'::regclass)";
    db.run("BEGIN").await;
    let before = db.rows(scans).await;
    db.run(MOVE).await;
    assert_eq!(db.rows(&format!("{scans} - {before} < 60")).await, "t");
    db.run("COMMIT").await;
}
