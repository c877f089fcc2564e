//! `ack_leases`, and the statement in which a subscriber completes and pops.

use crate::groups::subscribers::publish;
use crate::support::Db;

const SINGLE: &str = r#"{"handlers": [{"types": ["a"]}]}"#;

/// Returns the leases of a subscriber's pop, separated by commas.
async fn lease_events(db: &Db, settings: &str) -> String {
    db.rows(&format!("SELECT string_agg(lease_id::text, ',') FROM queen.pop_events('q', 'g', '{settings}', 100)")).await
}

async fn complete(db: &Db, leases: &str) -> String {
    db.rows(&format!("SELECT string_agg(messages::text, ' ') FROM queen.ack_leases('{{{leases}}}')")).await
}

#[tokio::test]
async fn each_lease_is_completed_once_whichever_session_has_popped_it() {
    let db = Db::new().await;
    let other = db.session().await;
    db.run(r#"SELECT queen.configure('q', '{"parallel": "default"}')"#).await;
    for key in ["Default", "p", "r"] {
        publish(&db, key, "a1 a2").await;
    }
    let mut leases = Vec::new();
    for pop in ["'both kinds', 9", "'ordered', 2, 'p'", "'parallel', 1, 'Default'", "'expired', 9, lease_seconds => 1"]
    {
        let pop = format!("queen.pop('q', {pop}, max_partitions => 0, subscription_mode => 'all')");
        leases.push(db.rows(&format!("SELECT DISTINCT lease_id FROM {pop}")).await);
    }
    db.run("SELECT pg_sleep(1.1)").await;
    let leases = format!("{},{},ffffffff-ffff-ffff-ffff-ffffffffffff", leases.join(","), leases[0]);
    for (session, end) in [(&db, "ROLLBACK"), (&other, "COMMIT")] {
        session.run("BEGIN").await;
        assert_eq!(complete(session, &leases).await, "6 2 1 0 0 0");
        session.run(end).await;
    }
    assert_eq!(complete(&db, &leases).await, "0 0 0 0 0 0");
    assert_eq!(db.rows("SELECT count(*) FROM queen.ack_leases('{}')").await, "0");
    db.verify().await;
}

#[tokio::test]
async fn one_statement_completes_an_event_and_pops_the_next_one_of_its_key() {
    let db = Db::new().await;
    publish(&db, "p", "a1 a2 a3").await;
    publish(&db, "p", "a4").await;
    let mut lease = lease_events(&db, SINGLE).await;
    for expected in ["a2 true", "a3 true", "a4"] {
        let joined = format!(
            "SELECT lease_id, 'ended' FROM queen.ack_leases('{{{lease}}}') WHERE messages = 0
              UNION ALL SELECT lease_id, concat_ws(' ', payload_text::json ->> 'id', event ->> 'more')
               FROM queen.pop_events('q', 'g', '{SINGLE}', 5)"
        );
        let row = db.rows(&joined).await;
        let (next, event) = row.split_once('|').expect("an event");
        assert_eq!(event, expected);
        lease = next.to_owned();
    }
}
