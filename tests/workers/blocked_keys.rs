//! A dead letter blocks its key, with the programs of `subscribers.rs` and `once.rs`.

use crate::Language;
use crate::ledger::{Form, Ledger};
use crate::process::wait_for;
use crate::scene::{QUEUE, Scene, with};
use serde_json::json;
use std::time::Duration;

impl Scene<'_> {
    async fn wait_until_only_blocked_keys_are_left(&self) {
        self.session.wait_for(&format!("SELECT NOT queen.has_work('{QUEUE}', 'service')")).await;
    }

    /// Repairs the only dead letter.
    async fn repair(&self, id: &str, action: &str) {
        let event = json!({"type": "a", "id": id, "action": action});
        self.session.run(&format!("SELECT queen.dlq_repair(id, '{event}', 'test') FROM queen.dlq('{QUEUE}')")).await;
    }

    /// Returns the handled events of the type `a`, whichever calls they have shared.
    fn handled(&self) -> String {
        let all = self.calls("done").join(" ");
        Vec::from_iter(all.split(' ').filter(|id| id.starts_with('a'))).join(" ")
    }
}

pub async fn single_events_wait_for_a_repair_and_a_rebuild_gets_the_same(language: Language) {
    check_repairs_and_rebuild(language, None).await;
}

pub async fn batches_wait_for_a_repair_and_a_rebuild_gets_the_same(language: Language) {
    check_repairs_and_rebuild(language, Some(9)).await;
}

async fn check_repairs_and_rebuild(language: Language, batch: Option<u32>) {
    let scene = Scene::new(language).await;
    let settings = json!({"types": ["a", "b"], "batch": batch});
    scene.publish("one", "a1 a2:fail x1 a3 a4:fail a5").await;
    scene.publish("two", "b1").await;
    let log = scene.subscribe_until_empty(with(settings.clone(), json!({"block_on_dead_letter": true}))).await;
    assert!(log.contains("the worker ends, but the group `service` has 1 blocked key in the queue `analytics`"));
    assert_eq!((scene.handled().as_str(), scene.attempts("a3")), ("a1", vec![]));
    assert!(scene.calls("done").contains(&"b1".to_owned()));

    // A process without the option leaves it on.
    let mut subscriber = scene.subscriber(settings.clone());
    wait_for("the warning", async || subscriber.warnings().iter().any(|line| line.contains("has 1 blocked key"))).await;
    scene.repair("a2.bad", "fail").await;
    scene.wait_until_only_blocked_keys_are_left().await;
    assert_eq!((scene.handled().as_str(), scene.attempts("a2.bad")), ("a1", vec![1, 2]));

    // Twice a second, the worker asks whether its lease still has the repair.
    scene.repair("a2.good", "gate").await;
    scene.event("start", "a2.good").await;
    tokio::time::sleep(Duration::from_millis(1200)).await;
    scene.open_gate();
    scene.wait_until_only_blocked_keys_are_left().await;
    assert_eq!((scene.handled().as_str(), scene.attempts("a2.good")), ("a1 a2.good a3", vec![1]));

    scene.session.run(&format!("SELECT queen.dlq_discard(ARRAY[id], 'test', 'n') FROM queen.dlq('{QUEUE}')")).await;
    scene.settled().await;
    subscriber.stop().await;
    let sequence = "a1 a2.good a3 a5";
    assert_eq!(scene.handled(), sequence);

    let log = scene.subscribe_until_empty(with(settings, json!({"group": "rebuild", "rebuild_of": "service"}))).await;
    assert_eq!(scene.handled(), format!("{sequence} {sequence}"));
    assert!(!log.contains("blocked key"), "{log}");
    scene.assert_no_dead_letter().await;
}

pub async fn the_recommended_defaults_block_keys_unless_the_subscriber_declines(language: Language) {
    let scene = Scene::new(language).await;
    scene.publish("one", "a1:fail a2").await;
    scene.publish("Default", "b1:fail b2").await;
    scene.subscribe_until_empty(json!({"types": ["a", "b"]})).await;
    assert_eq!(scene.calls("done"), ["b2"]);
    scene.subscribe_until_empty(json!({"group": "webhooks", "block_on_dead_letter": false})).await;
    assert_eq!(scene.calls("done"), ["b2", "a2"]);
}

pub async fn after_a_decline_keys_block_from_the_first_subscriber_that_asks(language: Language) {
    let scene = Scene::new(language).await;
    for (key, blocks) in [("1", Some(false)), ("2", None), ("3", Some(true)), ("4", None)] {
        scene.publish(key, &format!("a{key}.bad:fail a{key}")).await;
        scene.subscribe_until_empty(blocks.map_or(json!({}), |blocks| json!({"block_on_dead_letter": blocks}))).await;
    }
    assert_eq!(scene.handled(), "a1 a2");
}

pub async fn a_new_group_starts_where_it_says_and_no_rebuild_has_a_gap_by_accident(language: Language) {
    let scene = Scene::new(language).await;
    scene.publish("gone", "a1").await;
    let keep_for =
        |seconds: i32| format!(r#"SELECT queen.configure('{QUEUE}', '{{"maxWaitTimeSeconds": {seconds}}}')"#);
    scene.session.run(&keep_for(1)).await;
    for _ in 0..300 {
        scene.session.run("SELECT pg_sleep(0.2), queen.maintain()").await;
        if scene.session.number("SELECT count(*) FROM queen.trimmed").await > 0 {
            break;
        }
    }
    scene.session.run(&keep_for(0)).await;
    scene.publish("one", "a2").await;
    let run_quietly = async |settings| {
        let mut subscriber = scene.subscriber(with(settings, json!({"until_empty": true})));
        assert!(subscriber.exit().await.success() && subscriber.warnings().is_empty(), "{}", subscriber.log());
    };
    run_quietly(json!({"start": "now"})).await;
    scene.publish("one", "a3").await;
    run_quietly(json!({"start": "now"})).await;
    assert_eq!(scene.handled(), "a3");

    let rebuild = json!({"group": "rebuild", "rebuild_of": "service"});
    let mut refused = scene.subscriber(rebuild.clone());
    assert!(!refused.exit().await.success() && refused.log().contains("deleted 1 event(s)"), "{}", refused.log());
    assert_eq!(scene.session.one("SELECT string_agg(name, ' ') FROM queen.subscription").await, "service");
    run_quietly(with(rebuild, json!({"start": "oldest"}))).await;
    assert_eq!(scene.handled(), "a3 a2 a3");
}

pub async fn a_worker_that_ends_says_what_it_leaves_behind(language: Language) {
    let scene = Scene::new(language).await;
    scene.publish("one", "a1").await;
    let log = scene.subscribe_until_empty(json!({})).await;
    assert!(!log.contains("the worker ends, but"), "{log}");

    let leave = format!(
        "SELECT queen.pause_group('{QUEUE}', 'service');
         SELECT queen.push('{QUEUE}', '{{}}', 'one', delay => '1 day') FROM generate_series(1, 3)"
    );
    scene.session.run(&leave).await;
    scene.publish("one", "a2 a3").await;
    let log = scene.subscribe_until_empty(json!({})).await;
    assert!(log.contains("but 2 message(s) of the queue `analytics` wait for the group `service`"), "{log}");
    let scheduled = match scene.login() {
        crate::rights::SERVICE => "may leave scheduled messages",
        _ => "but the queue `analytics` has 3 scheduled message(s)",
    };
    assert!(log.contains(scheduled), "{log}");
    if scene.login() == crate::rights::SERVICE {
        check_that_a_service_counts_scheduled_messages_if_it_may(&scene).await;
    }

    scene.session.run("BEGIN; LOCK queen.trimmed").await;
    let log = scene.subscribe_until_empty(json!({})).await;
    assert!(log.contains("cannot count the messages that the worker leaves behind"), "{log}");
    scene.session.run("ROLLBACK").await;
}

/// The queue has three scheduled messages. Counting them needs both `manage` and `push`.
async fn check_that_a_service_counts_scheduled_messages_if_it_may(scene: &Scene<'_>) {
    let service = crate::rights::SERVICE;
    let change = async |call: &str, right: &str, group: &str| {
        scene.session.run(&format!("SELECT queen.{call}('{right}', '{QUEUE}', '{service}', {group})")).await;
    };
    let expect_advice = async |login: &str| {
        let log = scene.subscribe_until_empty(json!({"database": scene.url().replace(service, login)})).await;
        let advice = log.split_once("may leave scheduled messages in `analytics`").expect(&log).1;
        let statement = advice[advice.find("SELECT").expect(&log)..].split_once(';').expect(&log).0;
        assert_eq!(scene.session.one(&format!("SELECT s::text FROM ({statement}) s")).await, "(analytics,3)");
    };
    change("grant", "manage", "consumer_group => 'service'").await;
    let log = scene.subscribe_until_empty(json!({})).await;
    assert!(
        log.contains("but the queue `analytics` has 3 scheduled message(s)") && !log.contains("may leave"),
        "{log}"
    );

    change("revoke", "push", "NULL").await;
    expect_advice(service).await;
    change("grant", "push", "NULL").await;
    change("revoke", "manage", "consumer_group => 'service'").await;
    expect_advice(service).await;
    scene.cluster.create_login("worker_consumer", &["queen_consumer"]);
    expect_advice("worker_consumer").await;
}

pub async fn a_login_that_may_not_count_blocked_keys_causes_no_warning(language: Language) {
    let scene = Scene::new(language).await;
    scene.session.run("REVOKE ALL ON FUNCTION queen.count_blocked_keys FROM queen_service").await;
    scene.publish("one", "a1").await;
    let log = scene.subscribe_until_empty(json!({})).await;
    assert!(scene.handled() == "a1" && !log.contains("count_blocked_keys"), "{log}");
}

pub async fn an_event_that_commits_early_blocks_its_key(language: Language) {
    check_early_commit(language, Form::Event, "a").await;
}

pub async fn a_batch_that_commits_early_is_replayed_in_order_before_later_events(language: Language) {
    check_early_commit(language, Form::Batch, "a b").await;
}

async fn check_early_commit(language: Language, form: Form, committed_early: &str) {
    const BOOKED: &str = "SELECT string_agg(id, ' ' ORDER BY number) FROM ledger WHERE id <> 'c'";
    let ledger = Ledger::new(language, form).await;
    let scene = &ledger.scene;
    ledger.push_with_a_shared_key().await;
    let _worker = ledger.worker(json!({"fault": "commit"}));
    scene.session.wait_for("SELECT count(*) = 2 FROM queen.blocked_keys").await;
    scene.open_gate();
    scene.push([with(ledger.entry("later"), json!({"partition": "one"}))]).await;
    scene.wait_until_only_blocked_keys_are_left().await;
    assert_eq!(scene.session.one(BOOKED).await, committed_early);

    scene.session.run("DELETE FROM ledger").await;
    ledger.replay().await;
    scene.settled().await;
    assert_eq!(scene.session.one(BOOKED).await, "a b later");
}
