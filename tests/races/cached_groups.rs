//! A producer remembers the groups of a queue, and which are behind. The clock stands, so that it never just forgets them.

use crate::first_contact::drain;
use queen_tests::session::Session;
use queen_tests::{Cluster, NO_BACKGROUND_WORKER, shared_cluster};

async fn producer_and_consumer(cluster: &Cluster) -> (Session, Session) {
    let database = cluster.database_with_stopped_clock();
    (Session::open(cluster, &database).await, Session::open(cluster, &database).await)
}

#[queen_tests::on_both_engines]
async fn a_push_notices_new_groups_and_those_that_have_caught_up() {
    let (producer, consumer) = producer_and_consumer(shared_cluster()).await;
    let push = async |key: &str| producer.append("q", "Default", &[key]).await;
    push("old").await;
    let changes = [
        "SELECT queen.pop('q', 'g', subscription_mode => 'new')",
        "SELECT queen.pop('q', 'g', 10, auto_ack => true)",
        "SELECT queen.seek('q', 'g', to_timestamp => 'infinity', allow_skip => true)",
        "SELECT queen.drop_consumer_group('g'); SELECT queen.pop('q', 'g', subscription_mode => 'new')",
    ];
    for (n, change) in changes.into_iter().enumerate() {
        consumer.run(&format!("BEGIN; {change}")).await;
        push(&format!("a{n}")).await;
        consumer.run("ROLLBACK").await;
        push(&format!("b{n}")).await;
        push(&format!("c{n}")).await;
        consumer.run(change).await;
        assert_eq!(drain(&consumer, "q", "g").await, [""; 0], "{change}");
        push(&n.to_string()).await;
        assert_eq!(drain(&consumer, "q", "g").await, [n.to_string()], "{change}");
    }
}

#[queen_tests::on_both_engines]
async fn a_push_reads_nothing_of_groups_that_are_behind() {
    let cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER, ("autovacuum", "off")]);
    let (producer, consumer) = producer_and_consumer(&cluster).await;
    let pops =
        "SELECT FROM generate_series(1, 10) n, queen.pop('q', n::text, auto_ack => true, subscription_mode => 'all')";
    consumer.run(pops).await;
    for _ in 0..5 {
        producer.run("SELECT queen.push('q', '1')").await;
    }
    consumer.run(pops).await;
    let reads = "SELECT sum(idx_scan) FROM pg_stat_xact_user_tables WHERE relname IN ('subscription', 'cursor', 'parallel_cursor')";
    let before = producer.number(&format!("BEGIN; {reads}")).await;
    producer.run("SELECT queen.push('q', '1'), queen.flush()").await;
    assert_eq!(producer.number(reads).await, before);
}
