//! `cancel` without a group name creates the default group only in a queue without groups.

use crate::support::Db;

const CANCEL: &str = "SELECT queen.cancel('q', message_id) FROM queen.messages('q') WHERE transaction_id = 'a'";
const GROUPS: &str = "SELECT string_agg(consumer_group, ' ' ORDER BY consumer_group) FROM queen.consumer_groups";

async fn queue() -> Db {
    let db = Db::new().await;
    db.configure("q", r#"{"parallel": "all"}"#).await;
    db
}

#[tokio::test]
async fn cancel_names_the_groups_instead_of_creating_one_that_nobody_reads() {
    let db = queue().await;
    db.pop("'q', 'workers'").await;
    db.pop("'q', 'audit', partition => 'Default'").await;
    db.push("q", "a").await;
    let (sqlstate, message) = db.error(CANCEL).await;
    assert_eq!(sqlstate, "22023");
    assert_eq!(message, r#"only named consumer groups read queue "q": "audit", "workers""#);
    assert_eq!(db.pop("'q', 'workers'").await.ids, "a");
    assert_eq!(db.rows(GROUPS).await, "audit workers");
}

#[tokio::test]
async fn cancel_uses_a_default_group_that_reads_beside_named_ones() {
    let db = queue().await;
    db.pop("'q', 'workers'").await;
    db.pop("'q'").await;
    db.push("q", "a").await;
    assert_eq!(db.rows(CANCEL).await, "cancelled");
    assert_eq!(db.pop("'q'").await.ids, "");
    assert_eq!(db.pop("'q', 'workers'").await.ids, "a");
}

#[tokio::test]
async fn scheduled_messages_are_cancelled_for_all_groups_without_a_name() {
    let db = queue().await;
    db.pop("'q', 'workers'").await;
    let id = db.rows("SELECT message_id FROM queen.push('q', '1', delay => '1 day')").await;
    assert_eq!(db.rows(&format!("SELECT queen.cancel('q', '{id}')")).await, "cancelled");
    assert_eq!(db.rows(GROUPS).await, "workers");
}
