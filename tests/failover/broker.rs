//! What the new primary knows of messages, leases and replay plans.

use crate::{LAST, SYNCHRONOUS, disconnect, start_pair};
use queen_tests::Cluster;
use queen_tests::session::{Message, Session};
use std::collections::HashSet;

/// Kills the primary and promotes the standby. Returns a session on the new primary.
async fn fail_over(primary: &Cluster, standby: &Cluster, database: &str) -> Session {
    tokio::task::block_in_place(|| {
        primary.kill();
        standby.promote();
    });
    Session::open(standby, database).await
}

#[tokio::test(flavor = "multi_thread")]
async fn no_delivered_message_is_lost_in_a_failover() {
    const PRODUCERS: usize = 16;
    let (primary, standby, database) = start_pair().await;
    let consumer = Session::open(&primary, &database).await;
    // The consumer's acknowledgments do not wait for the standby, so that it can continue without one.
    consumer.run("SET synchronous_commit = local").await;
    let pop = "'q', 'g', 100, subscription_mode => 'all'";
    for n in 0..PRODUCERS {
        let producer = Session::open(&primary, &database).await;
        tokio::spawn(async move {
            for i in 0.. {
                let push = format!("SELECT queen.push('q', '{i}', 'p', '{n}-{i}')");
                if producer.try_rows(&push).await.is_err() {
                    return;
                }
            }
        });
    }
    let mut delivered = HashSet::new();
    let observer = Session::open(&primary, &database).await;
    let mut empty_pops = 0;
    let mut is_connected = true;
    while empty_pops < 100 {
        let messages = consumer.pop(pop).await;
        if let Some(lease) = messages.first().and_then(|message| message.lease.clone()) {
            consumer.run(&format!("SELECT queen.ack_lease('{lease}')")).await;
        }
        if is_connected && delivered.len() > 200 {
            disconnect(&observer, &standby).await;
            is_connected = false;
        }
        empty_pops = if is_connected || !messages.is_empty() { 0 } else { empty_pops + 1 };
        delivered.extend(messages.into_iter().map(|message| message.transaction_id));
    }
    observer
        .wait_for("SELECT count(*) > 0 FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query ~ 'push'")
        .await;

    let session = fail_over(&primary, &standby, &database).await;
    let stored: HashSet<String> = session.stored_ids("q").await.remove("p").into_iter().flatten().collect();
    assert_eq!(delivered.difference(&stored).collect::<Vec<_>>(), Vec::<&String>::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn message_is_delivered_again_if_the_new_primary_does_not_know_its_lease() {
    let (primary, standby, database) = start_pair().await;
    let session = Session::open(&primary, &database).await;
    session.run("SELECT queen.push('q', '1')").await;
    session.run("SELECT queen.seek('q', 'g', to_timestamp => '-infinity')").await;
    disconnect(&session, &standby).await;
    let first = session.pop("'q', 'g'").await.remove(0);

    let session = fail_over(&primary, &standby, &database).await;
    let ack = |message: &Message| {
        let lease = message.lease.as_deref().expect("a lease");
        format!(
            "SELECT success, error FROM queen.ack('{}', '{}', 'completed', 'g', '{lease}')",
            message.partition_id, message.transaction_id
        )
    };
    let refused = [Some("f".to_owned()), Some("invalid or expired lease".to_owned())];
    assert_eq!(session.rows(&ack(&first)).await, [refused]);
    let second = session.pop("'q', 'g'").await.remove(0);
    assert_eq!(second.transaction_id, first.transaction_id);
    assert_eq!(session.rows(&ack(&second)).await, [[Some("t".to_owned()), None]]);
    assert_eq!(session.pop("'q', 'g'").await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn background_worker_of_the_new_primary_continues_a_replay_plan() {
    const RECORDS: i64 = 300;
    let primary = Cluster::start_with(SYNCHRONOUS);
    let standby = primary.start_standby(LAST);
    let database = primary.fresh_database().await;
    let session = Session::open(&primary, &database).await;
    for sql in [
        "SELECT queen.configure('work', '{\"parallel\": \"all\"}')",
        &format!("SELECT queen.push('work', i::text::jsonb) FROM generate_series(1, {RECORDS}) i"),
        &format!(
            "SELECT queen.nack(p.lease_id, p.transaction_id, 'boom', 'dlq')
               FROM queen.pop('work', 'g', {RECORDS}, subscription_mode => 'all') p"
        ),
        "SELECT queen.dlq_run((queen.dlq_plan('r', 'c', filter => '{\"queue\": \"work\"}', rate => 100, canary => 0)
                               ->> 'planId')::uuid)",
    ] {
        session.run(sql).await;
    }
    session.wait_for("SELECT moved > 20 FROM queen.replay_plan").await;

    let session = fail_over(&primary, &standby, &database).await;
    assert_eq!(session.one("SELECT state FROM queen.replay_plan").await, "running");
    session.wait_for("SELECT state = 'done' FROM queen.replay_plan").await;
    let moved = "SELECT count(*), count(DISTINCT payload_text) FROM queen.messages('work', max_rows => 10000)
                  WHERE transaction_id LIKE 'dlq:%'";
    assert_eq!(session.rows(moved).await, [[Some(RECORDS.to_string()), Some(RECORDS.to_string())]]);
}
