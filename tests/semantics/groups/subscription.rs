//! The subscription of a consumer group decides with which message it starts. The group's first pop stores it.

use crate::support::Db;

#[queen_tests::on_both_engines]
async fn a_named_group_with_the_mode_new_skips_the_stored_messages() {
    let db = Db::with_groups_starting_at_the_end().await;
    db.push("q", "old").await;
    assert_eq!(db.pop("'q', 'g', batch => 9").await.ids, "");
    db.push("q", "a b").await;
    assert_eq!(db.pop("'q', 'g', batch => 9").await.ids, "a b");
}

#[queen_tests::on_both_engines]
async fn mode_all_starts_with_the_first_stored_message() {
    let db = Db::new().await;
    db.push("q", "a b").await;
    assert_eq!(db.pop("'q', 'g', batch => 9, subscription_mode => 'all'").await.ids, "a b");
}

#[queen_tests::on_both_engines]
async fn modes_have_several_spellings_and_ignore_case_and_spaces() {
    let db = Db::new().await;
    db.push("q", "old").await;
    for (n, mode) in ["new", "new-only", "new_only", "newonly", " NEW "].iter().enumerate() {
        let pop = format!("'q', 'g{n}', subscription_mode => '{mode}'");
        assert_eq!(db.pop(&pop).await.ids, "", "{mode}");
    }
    assert_eq!(db.pop("'q', 'all', subscription_mode => ' All '").await.ids, "old");
}

#[queen_tests::on_both_engines]
async fn an_invalid_mode_or_time_is_refused_and_subscribes_no_group() {
    let db = Db::new().await;
    db.push("q", "a").await;
    for (argument, state) in [
        ("subscription_mode => 'everything'", "22023"),
        ("subscription_mode => ''", "22023"),
        ("subscription_from => 'yesterdayish'", "22007"),
        ("subscription_from => '2026-13-45'", "22007"),
        ("subscription_from => ''", "22007"),
    ] {
        for call in [
            format!("queen.pop('q', 'g', {argument})"),
            format!("queen.pop('q', 'g', partition => 'Default', {argument})"),
            format!("queen.pop_matching('', consumer_group => 'g', {argument})"),
            format!("queen.pop('unknown', 'g', {argument})"),
        ] {
            assert_eq!(db.sqlstate(&format!("SELECT * FROM {call}")).await, state, "{call}");
        }
    }
    assert_eq!(db.rows("SELECT count(*) FROM queen.subscription").await, "0");
    assert_eq!(db.rows("SELECT count(*) FROM queen.queues").await, "1");
}

#[queen_tests::on_both_engines]
async fn a_pop_that_creates_no_named_group_warns_once_of_an_invalid_mode_or_time() {
    let db = Db::new().await;
    db.push("q", "a").await;
    db.run("SELECT queen.pop('q', 'g', subscription_mode => 'new')").await;
    for argument in ["subscription_from => '01.02.2020'", "subscription_mode => 'everything'"] {
        for call in ["pop('q'", "pop('q', 'g'", "pop('q', 'g', partition => 'Default'", "pop_matching('', NULL, 'g'"] {
            let pop = format!("SELECT queen.{call}, {argument});");
            let notices = db.notices(&format!("SET DateStyle = MDY; {pop} {pop}"));
            assert!(
                notices.matches("the pop ignores it").count() == 1 && !notices.contains("ERROR"),
                "{pop} {notices}"
            );
        }
    }
    db.push("q", "b").await;
    assert_eq!(db.pop("'q', 'g', batch => 9, subscription_from => 'yesterdayish'").await.ids, "b");
}

#[queen_tests::on_both_engines]
async fn queue_mode_always_starts_with_the_first_stored_message() {
    let db = Db::new().await;
    db.push("q", "a b").await;
    let batch = db.pop("'q', batch => 9, subscription_mode => 'new', subscription_from => 'now'").await;
    assert_eq!(batch.ids, "a b");
    assert_eq!(batch.group, "__QUEUE_MODE__");
    db.push("r", "c").await;
    assert_eq!(db.pop("'r', NULL, partition => 'Default', subscription_mode => 'new'").await.ids, "c");
}

#[queen_tests::on_both_engines]
async fn subscription_from_starts_with_the_first_segment_stored_at_or_after_it() {
    let db = Db::new().await;
    for ids in ["a b", "c d", "e"] {
        db.push("q", ids).await;
    }
    db.run(
        "UPDATE queen.segment SET created_at = CASE base WHEN 0 THEN '2026-01-01'::timestamptz WHEN 2 THEN '2026-01-02' ELSE '2026-01-03' END;
         UPDATE queen.partition SET created_at = '2026-01-01'",
    )
    .await;
    for (n, (from, wanted)) in [
        ("2025-06-01", "a b c d e"),
        ("2026-01-01T00:00:00Z", "a b c d e"),
        ("2026-01-01 00:00:00.000001+00", "c d e"),
        ("2026-01-02T01:00:00+01:00", "c d e"),
        ("2026-01-02T00:00:00.000001Z", "e"),
        ("2026-01-04", ""),
        ("-infinity", "a b c d e"),
        ("infinity", ""),
    ]
    .iter()
    .enumerate()
    {
        for form in ["", ", partition => 'Default'"] {
            let group = format!("g{n}{}", form.len());
            // subscription_from overrides subscription_mode.
            let batch = db
                .pop(&format!(
                    "'q', '{group}', batch => 9{form}, subscription_from => '{from}', subscription_mode => 'all'"
                ))
                .await;
            assert_eq!(batch.ids, *wanted, "{from}{form}");
        }
    }
}

#[queen_tests::on_both_engines]
async fn subscription_from_now_means_mode_new() {
    let db = Db::new().await;
    db.push("q", "old").await;
    for (n, from) in ["now", " NOW "].iter().enumerate() {
        let pop = format!("'q', 'g{n}', subscription_from => '{from}', subscription_mode => 'all'");
        assert_eq!(db.pop(&pop).await.ids, "", "{from}");
    }
    db.push("q", "a").await;
    assert_eq!(db.pop("'q', 'g0', batch => 9").await.ids, "a");
}

#[queen_tests::on_both_engines]
async fn only_the_first_pop_sets_the_subscription() {
    let db = Db::with_groups_starting_at_the_end().await;
    db.push("q", "old").await;
    db.pop("'q', 'g'").await;
    let subscription = db.rows("SELECT subscription_mode, subscription_timestamp FROM queen.consumer_groups").await;
    assert!(subscription.starts_with("new|2"), "{subscription}");
    for argument in ["subscription_mode => 'all'", "subscription_from => '2020-01-01'"] {
        assert_eq!(db.pop(&format!("'q', 'g', {argument}")).await.ids, "");
        let again = db.rows("SELECT subscription_mode, subscription_timestamp FROM queen.consumer_groups").await;
        assert_eq!(again, subscription);
    }
}

#[queen_tests::on_both_engines]
async fn partitions_created_later_are_always_read_from_their_start() {
    let db = Db::new().await;
    db.push("q", "old").await;
    db.pop("'q', 'new'").await;
    db.pop("'q', 'late', subscription_from => '2020-01-01'").await;
    db.push_to("q", "later", "a b").await;
    for group in ["new", "late"] {
        let batch = db.pop(&format!("'q', '{group}', batch => 9, partition => 'later'")).await;
        assert_eq!(batch.ids, "a b", "{group}");
    }
    db.push_to("q", "last", "c").await;
    assert_eq!(db.pop("'q', 'new', batch => 9, max_partitions => 0").await.ids, "c");
}

#[queen_tests::on_both_engines]
async fn a_pop_of_a_partition_that_does_not_exist_yet_subscribes_the_group() {
    let db = Db::with_groups_starting_at_the_end().await;
    db.push("q", "old").await;
    assert_eq!(db.pop("'q', 'g', partition => 'later'").await.ids, "");
    db.run("SELECT queen.push('q', '1', 'later', 'first')").await;
    assert_eq!(db.pop("'q', 'g', partition => 'later'").await.ids, "first");
    assert_eq!(db.pop("'q', 'g', partition => 'Default'").await.ids, "", "old was pushed before the group subscribed");
}

#[queen_tests::on_both_engines]
async fn a_pop_without_messages_subscribes_the_group() {
    let db = Db::new().await;
    assert_eq!(db.pop("'q', 'g'").await.ids, "");
    db.push("q", "a").await;
    db.push_to("q", "p", "b").await;
    let batch = db.pop("'q', 'g', batch => 9, max_partitions => 0").await;
    let mut ids: Vec<&str> = batch.ids.split(' ').collect();
    ids.sort_unstable();
    assert_eq!(ids, ["a", "b"]);
}

#[queen_tests::on_both_engines]
async fn a_pop_of_a_named_partition_uses_its_own_mode_unless_the_group_is_subscribed() {
    let db = Db::with_groups_starting_at_the_end().await;
    db.push_to("q", "p1", "a").await;
    db.push_to("q", "p2", "b").await;
    assert_eq!(db.pop("'q', 'fresh', partition => 'p1', subscription_mode => 'all'").await.ids, "a");
    assert_eq!(db.pop("'q', 'other', partition => 'p1'").await.ids, "", "the database has the mode new");
    // A stored subscription has priority.
    db.pop("'q', 'stored'").await;
    assert_eq!(db.pop("'q', 'stored', partition => 'p1', subscription_mode => 'all'").await.ids, "");
}

#[queen_tests::on_both_engines]
async fn the_default_mode_can_be_configured() {
    let db = Db::new().await;
    db.push("q", "a").await;
    db.run("SET queen.default_subscription_mode = 'all'").await;
    assert_eq!(db.pop("'q', 'g'").await.ids, "a");
    assert_eq!(db.pop("'q', 'h', subscription_mode => 'new'").await.ids, "");
    db.run("SET queen.default_subscription_mode = 'new'").await;
    assert_eq!(db.pop("'q', 'i'").await.ids, "");
}

#[queen_tests::on_both_engines]
async fn a_rolled_back_first_pop_does_not_subscribe_the_group() {
    let db = Db::with_groups_starting_at_the_end().await;
    db.push("q", "a").await;
    db.run("BEGIN; SELECT * FROM queen.pop('q', 'g'); ROLLBACK").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.subscription").await, "0");
    assert_eq!(db.pop("'q', 'g', subscription_mode => 'all'").await.ids, "a");
}

#[queen_tests::on_both_engines]
async fn a_new_group_gets_each_of_many_partitions_once() {
    let db = Db::new().await;
    db.run("SELECT count(*) FROM generate_series(1, 700) n CROSS JOIN queen.push('q', '1', partition => 'p' || n)")
        .await;
    db.pop("'q', 'g', subscription_mode => 'all', auto_ack => true").await;
    let mut total = 1;
    loop {
        let n = db
            .rows("SELECT count(*) FROM queen.pop('q', 'g', batch => 100, max_partitions => 0, auto_ack => true)")
            .await;
        if n == "0" {
            break;
        }
        total += n.parse::<i32>().unwrap();
    }
    assert_eq!(total, 700);
}
