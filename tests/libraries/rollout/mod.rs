//! A rollout and its rollback, with subscribers of the last release beside today's. The new code adds a type, raises the rate, and
//! gives up the order.

use crate::{TESTS, url};
use libtest_mimic::Trial;
use queen_tests::libraries::{CURRENT, Program};
use queen_tests::session::Session;
use queen_tests::timing;
use queen_tests::{SUPERUSER, shared_cluster};
use std::path::Path;
use std::process::{Child, Command};
use std::time::Instant;

pub fn trials() -> impl Iterator<Item = Trial> {
    let release = crate::last_release();
    let cases = [
        ("from_the_last_release_to_our_library", release, CURRENT, "TERM"),
        ("from_our_library_to_the_last_release", CURRENT, release, "TERM"),
        ("with_a_killed_canary_beside_the_last_release", release, CURRENT, "KILL"),
    ];
    cases.into_iter().map(|(name, old, new, signal)| {
        timing::trial(format!("rollout::{name}_the_group_follows_and_no_event_is_ignored"), move || {
            let source = Path::new(TESTS).join("libraries/rollout/subscriber.py");
            let [old, new] = [old, new].map(|release| Program::build(&source, release));
            tokio::runtime::Runtime::new()?.block_on(roll_out_and_back(&old, &new, signal));
            Ok(())
        })
    })
}

struct Process(Child);

impl Process {
    fn end(mut self, signal: &str) {
        assert!(Command::new("kill").args(["-s", signal, &self.0.id().to_string()]).status().unwrap().success());
        self.0.wait().unwrap();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

struct Shop {
    database: String,
    db: Session,
}

impl Shop {
    async fn start(&self, program: &Program, code: &str) -> Process {
        let child = program.command().arg(code).env("DATABASE_URL", url(&self.database, SUPERUSER)).spawn();
        let process = Process(child.unwrap());
        self.db
            .wait_for(&format!("SELECT count(*) > 0 FROM queen.worker_report WHERE name LIKE '% {}'", process.0.id()))
            .await;
        process
    }

    /// Publishes four events with one key, and returns the number of the first.
    async fn publish(&self, event_type: &str) -> i64 {
        let event = format!("jsonb_build_object('type', '{event_type}', 'n', nextval('numbers'))");
        self.db.run(&format!("SELECT queen.push('shop', {event}, 'customer') FROM generate_series(1, 4)")).await;
        self.db.number("SELECT currval('numbers') - 3").await
    }

    /// Waits for all events, and checks that those from `first` on began after the end of each earlier one.
    async fn expect_order_from(&self, first: i64) {
        self.db.wait_for("SELECT count(ended) = currval('numbers') FROM handled").await;
        let early = format!(
            "SELECT count(*) FROM handled a, handled b WHERE a.n < b.n AND b.n >= {first} AND b.began < a.ended"
        );
        assert_eq!(self.db.number(&early).await, 0);
    }

    async fn expect_group(&self, after: &str, expected: &str) {
        let begun = Instant::now();
        let state = "concat_ws(' ', options ->> 'parallel', options -> 'rateLimit', event_types)";
        self.db.wait_for(&format!("SELECT {state} = '{expected}' FROM queen.consumer_groups")).await;
        println!("{:.2?} after {after}: {expected}", begun.elapsed());
    }
}

async fn roll_out_and_back(old: &Program, new: &Program, canary_signal: &str) {
    let database = shared_cluster().fresh_database_blocking();
    let shop = Shop { db: Session::open(shared_cluster(), &database).await, database };
    let db = &shop.db;
    db.run(
        "CREATE SEQUENCE numbers;
         CREATE TABLE handled (n int, began timestamptz DEFAULT clock_timestamp(), ended timestamptz)",
    )
    .await;
    let first_old = shop.start(old, "old").await;
    let canary = shop.start(new, "new").await;
    let second_old = shop.start(old, "old").await;
    first_old.end("TERM");
    shop.expect_group("the restart of old code beside the canary", "none 900 {Paid,Placed}").await;
    shop.expect_order_from(shop.publish("Placed").await).await;
    db.wait_for("SELECT pending + processing = 0 FROM queen.consumer_groups").await;

    canary.end(canary_signal);
    shop.expect_group("the end of the canary", "none 500 {Paid,Placed}").await;
    shop.publish("Paid").await;
    db.wait_for("SELECT count(*) > 0 FROM queen.refused_job").await;

    let rolled_out = shop.start(new, "new").await;
    shop.expect_order_from(1).await;
    second_old.end("TERM");
    shop.expect_group("the stop of the last old process", "all 900 {Paid,Placed}").await;
    db.run("SELECT pg_advisory_lock(1)").await;
    shop.publish("Placed").await;
    db.wait_for("SELECT count(*) = 4 FROM handled WHERE ended IS NULL").await;

    let first_in_order = shop.publish("Placed").await;
    let _rolled_back = shop.start(old, "old").await;
    shop.expect_group("the start of the rollback", "none 500 {Paid,Placed}").await;
    db.run("SELECT pg_sleep(0.3), pg_advisory_unlock(1)").await;
    rolled_out.end("TERM");
    shop.expect_order_from(first_in_order).await;
    let pause = format!(
        "SELECT max(began) - max(ended) FILTER (WHERE n < {first_in_order}) FROM handled WHERE n <= {first_in_order}"
    );
    println!("{} between the last event without order and the first with it", db.one(&pause).await);

    assert_eq!(db.number("SELECT passed + (SELECT count(*) FROM queen.dlq()) FROM queen.consumer_groups").await, 0);
    assert_eq!(db.one("SELECT count(*) = count(DISTINCT n) FROM handled").await, "t");
    assert_eq!(db.number("SELECT count(DISTINCT library) FROM queen.worker_report").await, 2);
    let audited = "SELECT string_agg(concat(detail #>> '{groupOptions,parallel}', ' ', detail #> '{groupOptions,rateLimit}'), ', ' ORDER BY seq)
                     FROM queen.dlq_event WHERE action = 'subscription_changed'";
    assert_eq!(db.one(audited).await, "none 900, none 500, none 900, all 900, none 500");
}
