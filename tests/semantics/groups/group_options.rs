//! A group's own order and limits. The layer model judges its deliveries by them.

use crate::support::Db;

async fn option(db: &Db, group: &str, name: &str) -> String {
    db.rows(&format!("SELECT options ->> '{name}' FROM queen.consumer_groups WHERE consumer_group = '{group}'")).await
}

#[tokio::test]
async fn an_ordered_worker_gets_its_order_whoever_starts_first() {
    let starts = [r#"'inventory', '{"ordered": true}'"#, "'analytics', '{}'"];
    for order in [[0, 1], [1, 0]] {
        let db = Db::new().await;
        for n in order {
            db.run(&format!("SELECT queen.declare_jobs('q', {})", starts[n])).await;
        }
        db.push_to("q", "7", "placed cancelled").await;
        db.run("SELECT queen.pop_jobs('q', 'analytics', 9)").await;
        assert_eq!(db.rows("SELECT transaction_id FROM queen.pop_jobs('q', 'inventory', 9)").await, "placed");
    }
}

#[tokio::test]
async fn the_defaults_of_a_worker_leave_chosen_options_alone_and_it_names_its_changes() {
    let db = Db::new().await;
    db.create_as_queen_mq("q").await;
    let chosen = r#"{"parallel": "none", "deadlines": false, "deadLetterTo": "", "completedRetentionSeconds": 0}"#;
    db.configure("q", chosen).await;
    let answer = db.rows(r#"SELECT queen.declare_jobs('q', 'g', '{"keepSeconds": 1}')"#).await;
    assert!(answer.contains("keeps the order") && answer.contains("`q`: maxDeliveries from 0 to 12\""), "{answer}");
    assert_eq!(db.rows(&format!("SELECT queen.configure('q') @> '{chosen}'")).await, "t");
}

#[tokio::test]
async fn an_administrator_wins_over_a_subscriber_and_that_over_the_queue() {
    let db = Db::new().await;
    db.configure("q", r#"{"rateLimit": 1}"#).await;
    let declare =
        r#"SELECT queen.declare_events('q', 'g', '{"handlers": [{"types": ["a"]}], "rate": [2, 1]}') -> 'notes'"#;
    db.run(r#"SELECT queen.configure_group('q', 'plain'), queen.configure_group('q', 'g', '{"rateLimit": 3}')"#).await;
    assert!(db.rows(declare).await.contains("rateLimit"));
    assert_eq!([option(&db, "plain", "rateLimit").await, option(&db, "g", "rateLimit").await], ["1", "3"]);
    db.run(r#"SELECT queen.configure_group('q', 'g', '{"rateLimit": null}')"#).await;
    assert!(
        db.notices(r#"SELECT queen.configure('q', '{"rateLimit": 9}')"#).contains("keep their own value of rateLimit")
    );
    assert_eq!([option(&db, "g", "rateLimit").await, db.rows(declare).await], ["2", "[]"]);
}

#[tokio::test]
async fn what_a_group_cannot_have_is_refused() {
    let db = Db::new().await;
    db.run(r#"SELECT queen.configure_group('q', 'g', '{"parallel": "all"}')"#).await;
    db.push_to("q", "p", "a b").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.pop_each('q', 'g', 9)").await, "2");
    for (options, state) in [
        (r#"{"retentionSeconds": 1}"#, "QN007"),
        (r#"{"ratelimit": 1}"#, "QN007"),
        (r#"{"rateLimit": -1}"#, "QN006"),
        (r#"{"parallel": null}"#, "QN006"),
    ] {
        assert_eq!(
            db.sqlstate(&format!("SELECT queen.configure_group('q', 'g', '{options}')")).await,
            state,
            "{options}"
        );
    }
}
