//! A delivery hint keeps leading to its partition if the clock stands or is set back.

use queen_tests::clock::Clock;
use queen_tests::session::Session;
use queen_tests::shared_cluster;
use std::time::Duration;

const TAKE: &str = "SELECT payload, queen.ack_lease(lease_id) FROM queen.pop";

#[tokio::test]
async fn a_pop_keeps_the_hint_that_it_has_postponed_within_one_tick_of_the_clock() {
    let database = shared_cluster().fresh_database().await;
    let clock = Clock::repeatable(shared_cluster(), &database, 2_537_654_400_000_000, 1);
    let session = Session::open(shared_cluster(), &database).await;
    session.run(r#"SELECT queen.configure('q', '{"dedupWindowSeconds": 0}'); SELECT queen.pop('q')"#).await;
    for n in 1..=2 {
        session.run(&format!("SELECT queen.push('q', '{n}', transaction_id => 'same')")).await;
    }
    // A sweep, and more hints than the first page of a scan has.
    session.run("INSERT INTO queen.ready SELECT gid, now(), sign(n - 1.5) FROM queen.subscription, generate_series(1, 10) n").await;
    for payload in ["1", "2"] {
        clock.advance(Duration::from_millis(1));
        assert_eq!(session.one(&format!("{TAKE}('q', batch => 10, max_partitions => 0)")).await, payload);
    }
}

#[queen_tests::on_both_engines]
async fn a_backlog_that_was_begun_goes_on_after_the_clock_is_set_back() {
    let database = shared_cluster().fresh_database().await;
    let clock = Clock::stop(shared_cluster(), &database);
    let session = Session::open(shared_cluster(), &database).await;
    session.run("SELECT queen.pop('q'); SELECT queen.maintain()").await;
    session.run("SELECT queen.push('q', to_jsonb(n)) FROM generate_series(1, 5) n").await;
    for n in 1..=5 {
        if n == 3 {
            clock.step(-7200);
            session.run("SELECT queen.maintain()").await;
        }
        assert_eq!(session.one(&format!("{TAKE}('q')")).await, n.to_string());
    }
}
