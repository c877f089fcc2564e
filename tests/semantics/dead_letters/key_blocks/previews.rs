//! The preview of a seek agrees with what pops deliver afterwards.

use super::*;
use std::collections::BTreeSet;

const GIVE_UP: &str =
    r#"SELECT queen.fail_jobs('{"queue": "q", "consumerGroup": "g", "state": ["waiting", "retrying"]}')"#;
const PREVIEW: &str = "SELECT again FROM queen.seek_preview('q', 'g', to_timestamp => '-infinity')";
const COMPLETE_NEXT: &str = "SELECT \"offset\" FROM queen.pop('q', 'g', auto_ack => true)";

/// Returns the offsets that the group gets after `change`, if no dead letter holds it up. Undoes everything.
async fn delivered_after(db: &Db, change: &str) -> BTreeSet<String> {
    db.run(&format!("BEGIN; {change}; {}", discard("satisfied"))).await;
    let mut offsets = BTreeSet::new();
    loop {
        let offset = db.rows("SELECT \"offset\" FROM queen.pop('q', 'g', partition => 'k', auto_ack => true)").await;
        if offset.is_empty() {
            break;
        }
        assert!(offsets.insert(offset), "a message comes twice");
    }
    db.run("ROLLBACK").await;
    offsets
}

#[tokio::test]
async fn given_up_events_come_again_and_discarded_ones_do_not() {
    let db = Db::new().await;
    for (decision, again, delivered) in
        [("SELECT".to_owned(), "3", "a b c"), (discard("test"), "0", ""), (discard("satisfied"), "3", "a b c")]
    {
        start(&db, "{}").await;
        db.run(GIVE_UP).await;
        db.run(&decision).await;
        assert_eq!([db.rows(PREVIEW).await, drain(&db, "g").await, db.rows(PREVIEW).await], [again, "", again]);
        db.run(REWIND).await;
        assert_eq!(drain(&db, "g").await, delivered);
    }
}

#[tokio::test]
async fn a_seek_past_discarded_and_replayed_events_needs_no_allow_skip() {
    let db = Db::new().await;
    let replay_in_order = r#"SELECT queen.dlq_move_v1(id) FROM (SELECT id FROM queen.dlq('q') ORDER BY "offset") d"#;
    // After the rewind, only the events that were satisfied elsewhere would be skipped.
    for (decision, refusal, delivered) in [
        (discard("test"), None, "d"),
        (replay_in_order.to_owned(), None, "d a b c"),
        (discard("satisfied"), Some("QN015"), "a b c d"),
    ] {
        start(&db, "{}").await;
        db.run(&format!("{GIVE_UP}; SELECT pg_sleep(1)")).await;
        let before_d = db.rows("SELECT now()").await;
        publish(&db, "k", "d").await;
        db.run(&format!("{REWIND}; {decision}")).await;
        let seek = db.try_rows(&format!("SELECT queen.seek('q', 'g', to_timestamp => '{before_d}')")).await;
        assert_eq!((seek.err().as_deref(), &*drain(&db, "g").await), (refusal, delivered), "{decision}");
    }
}

#[tokio::test]
async fn a_conflating_group_gets_only_its_newest_message_again() {
    let db = Db::new().await;
    publish(&db, "k", "a b c").await;
    assert_eq!(drain_with(&db, "pop('q', 'g', subscription_mode => 'all', conflation => true)").await, "c");
    assert_eq!(db.rows(PREVIEW).await, "1");
    db.run(REWIND).await;
    assert_eq!([db.rows(PREVIEW).await, drain(&db, "g").await], ["0", "c"]);
}

#[tokio::test]
async fn both_counts_are_right_after_any_history() {
    let db = Db::new().await;
    let histories = if queen_tests::is_long() { 300 } else { 15 };
    for seed in 0..histories {
        let mut random = fastrand::Rng::with_seed(seed);
        start(&db, "{}").await;
        let mut targets = vec!["to_timestamp => '-infinity'".to_owned(), "to_end => true".to_owned()];
        let mut history = Vec::new();
        for step in 0..14 {
            db.run("SELECT pg_sleep(1)").await;
            targets.push(format!("to_timestamp => '{}'", db.rows("SELECT now()").await));
            let [earlier, target] = [(); 2].map(|()| &targets[random.usize(0..targets.len())]);
            let one = format!(r#"(SELECT id FROM queen.dlq('q') ORDER BY md5("offset" || '-{seed}') LIMIT 1) d"#);
            let change = match random.usize(0..18) {
                0..2 => GIVE_UP.to_owned(),
                2..5 => {
                    "SELECT queen.nack(lease_id, transaction_id, 'boom', 'dlq') FROM queen.pop('q', 'g')".to_owned()
                }
                5..9 => format!("SELECT queen.dlq_move_v1(id) FROM {one}"),
                9..11 => format!("SELECT queen.dlq_discard(ARRAY[id], 'test', 'why') FROM {one}"),
                11..13 => COMPLETE_NEXT.to_owned(),
                13 => RELEASE_NEXT.to_owned(),
                14 => REWIND.to_owned(),
                15 => format!("SELECT queen.seek('q', 'g', {earlier}, allow_skip => true)"),
                16 if step > 7 => {
                    r#"SELECT queen.configure_group('q', 'g', '{"blockOnDeadLetter": false, "parallel": "all"}')"#
                        .to_owned()
                }
                _ => "SELECT queen.push('q', '1', 'k')".to_owned(),
            };
            db.run(&change).await;
            history.push(change);
            let preview = db.rows(&format!("SELECT again, skipped FROM queen.seek_preview('q', 'g', {target})")).await;
            let without = delivered_after(&db, "SELECT").await;
            let with =
                delivered_after(&db, &format!("SELECT queen.seek('q', 'g', {target}, allow_skip => true)")).await;
            let refusal = db.try_rows(&format!("BEGIN; SELECT queen.seek('q', 'g', {target})")).await.err();
            db.run("ROLLBACK").await;
            let frees_key =
                db.notices(&format!("SELECT queen.seek_preview('q', 'g', {target})")).contains("blocked key");
            let must_refuse = !target.starts_with("to_end") && (frees_key || !without.is_subset(&with));
            assert_eq!(refusal.is_some(), must_refuse, "seed {seed}, {target}: {refusal:?} after {history:#?}");
            let counted = format!("{}|{}", with.difference(&without).count(), without.difference(&with).count());
            assert_eq!(preview, counted, "seed {seed}, {target}: {without:?} becomes {with:?} after {history:#?}");
        }
    }
}

#[queen_tests::on_both_engines]
async fn a_rewind_warns_of_the_open_dead_letters_of_what_it_repeats() {
    let db = Db::new().await;
    db.run("SELECT queen.configure_group('q', 'g', '{}'), queen.configure_group('q', 'other', '{}')").await;
    publish(&db, "k", "a").await;
    db.run("SELECT pg_sleep(7200)").await;
    publish(&db, "k", "b c").await;
    db.run(GIVE_UP).await;
    assert_eq!(fail_next(&db, "other").await, "a");
    let check = |hours: i32, open: usize| {
        for (function, more) in [("seek_preview", ""), ("seek", ", allow_skip => true")] {
            let call = format!("queen.{function}('q', 'g', to_timestamp => now() - interval '{hours} hours'{more})");
            let said = db.notices(&format!("BEGIN; SELECT {call}; ROLLBACK"));
            let warning = format!("gets {open} message(s) again that have open dead letters");
            assert!(if open == 0 { said.is_empty() } else { said.contains(&warning) }, "{call}: {said}");
        }
    };
    check(3, 3);
    check(1, 2);
    check(-1, 0);
    db.run(&discard("test")).await;
    check(3, 0);
}

#[tokio::test]
async fn a_discard_after_the_rewind_as_the_warning_advises_loses_and_repeats_nothing() {
    let db = Db::new().await;
    start(&db, "{}").await;
    db.run(GIVE_UP).await;
    assert!(db.notices(REWIND).contains("gets 3 message(s) again that have open dead letters"));
    assert_eq!(drain(&db, "g").await, "a b c");
    db.run(&discard("obsolete")).await;
    assert_eq!([drain(&db, "g").await, db.rows(PREVIEW).await, db.notices(REWIND)], ["", "3", ""]);
    assert_eq!(drain(&db, "g").await, "a b c");
}
