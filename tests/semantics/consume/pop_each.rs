//! A pop that gives each message a lease of its own.

use crate::support::Db;
use queen_tests::by_engine;

#[queen_tests::on_both_engines]
async fn each_message_has_its_own_lease_and_an_ordered_partition_gives_one() {
    let db = Db::new().await;
    db.push_to("q", "one", "a b c").await;
    db.push_to("q", "two", "d").await;
    let pop = "SELECT count(*), count(DISTINCT lease_id) FROM queen.pop_each('q', batch => 3)";
    assert_eq!(db.rows(pop).await, by_engine("2|2", "3|3"));
    assert_eq!(db.rows(pop).await, by_engine("0|0", "1|1"));
    assert_eq!(db.sqlstate("SELECT queen.pop_each('q', batch => 0)").await, "22023");
}

#[queen_tests::on_parallel_engine]
async fn an_open_acknowledgment_does_not_hold_up_that_of_the_next_message() {
    let db = Db::with_real_clock().await;
    db.push("q", "a b").await;
    let acks = "SELECT format('SELECT success FROM queen.ack(%L, %L, lease_id => %L)', partition_id, transaction_id, lease_id)";
    let acks = db.rows(&format!("{acks} FROM queen.pop_each('q', batch => 2)")).await;
    let (first, second) = acks.split_once('\n').expect("two messages");
    let other = db.session().await;
    other.run(&format!("BEGIN; {first}")).await;
    db.run("SET lock_timeout = '5s'").await;
    assert_eq!(db.rows(second).await, "t");
}

#[queen_tests::on_parallel_engine]
async fn the_limit_of_bytes_holds_for_the_whole_call() {
    let db = Db::new().await;
    db.run("SELECT count(queen.push('q', to_jsonb(repeat('x', 10000000)))) FROM generate_series(1, 9)").await;
    let pop = "SELECT count(*) FROM queen.pop_each('q', batch => 9, jsonb_payload => false)";
    assert_eq!(db.rows(pop).await, "7");
}

#[queen_tests::on_parallel_engine]
async fn each_call_takes_one_message_of_an_expired_lease_and_new_ones_fill_its_batch() {
    let db = Db::new().await;
    db.push("q", "a b c").await;
    db.run("SELECT queen.pop('q', batch => 3)").await;
    db.push("q", "d").await;
    db.expire_leases().await;
    let pop = "SELECT count(*), min(\"offset\"), max(\"offset\") FROM queen.pop_each('q', batch => 3)";
    for expected in ["2|0|3", "1|1|1", "1|2|2"] {
        assert_eq!(db.rows(pop).await, expected);
    }
}

#[test]
fn each_message_has_its_own_lease_although_the_clock_has_not_ticked() {
    let cluster = queen_tests::shared_cluster();
    let db = cluster.fresh_database_blocking();
    let clock = queen_tests::clock::Clock::repeatable(cluster, &db, 2_000_000_000_000_000, 0);
    cluster.psql(&db, "SELECT queen.push('q', '1') FROM generate_series(1, 3)");
    clock.advance(std::time::Duration::from_secs(1));
    assert_eq!(cluster.psql(&db, "SELECT count(DISTINCT lease_id) FROM queen.pop_each('q', NULL, 3)"), "3");
}

#[tokio::test]
async fn jobs_share_a_lease_only_in_a_queue_that_is_parallel_now() {
    let db = Db::new().await;
    let take = async |role: &str, arguments: &str| {
        db.run("RESET ROLE; SELECT queen.drop_queue('q')").await;
        db.run("SELECT queen.push('q', '1', p) FROM unnest('{Default,Default,a,a,b}'::text[]) p").await;
        db.rows(&format!(
            "SET ROLE {role}; SELECT count(*), count(DISTINCT lease_id) FROM queen.pop_jobs('q', 'g', 9 {arguments})"
        ))
        .await
    };
    assert_eq!(take("NONE", "").await, "4|4");
    assert_eq!(take("NONE", ", settings => '{}'").await, "5|1");
    assert_eq!(take("NONE", ", settings => '{}', own_leases => true").await, "5|5");
    assert_eq!(take("NONE", r#", settings => '{"ordered": true}'"#).await, "4|4");
    assert_eq!(take("queen_consumer", ", settings => '{}'").await, "4|4");
}
