//! Each group that holds retention back is reported by name, and `groupIdleSeconds` ends its hold.

use crate::support::Db;
use serde_json::json;

const HELD: &str =
    "SELECT string_agg(concat(h ->> 'group', ':', h ->> 'messages'), ' ' ORDER BY h ->> 'group' COLLATE \"C\")
                      FROM queen.maintenance, jsonb_array_elements(held) h";
const STORED: &str = "SELECT messages FROM queen.queues";
const BY_NAME: &str = "SELECT queen.pop('shop.orders', 'by_name', partition => 'eu', auto_ack => true)";

/// Three groups have asked once, each in another way. `billing` has settled everything.
async fn shop(messages: i32) -> Db {
    let db = Db::new().await;
    db.run("SET statement_timeout = 0").await;
    db.run("SELECT queen.pop_matching('shop', consumer_group => 'polled')").await;
    db.run("CALL queen.wait('shop.orders', 'waited', 0)").await;
    db.configure("shop.orders", r#"{"completedRetentionSeconds": 60}"#).await;
    db.run(BY_NAME).await;
    push_settled(&db, messages).await;
    maintain_after(&db, 100).await;
    db
}

async fn push_settled(db: &Db, messages: i32) {
    db.run(&format!("SELECT count(*) FROM queen.push_many('shop.orders', array_fill('1'::jsonb, '{{{messages}}}'))"))
        .await;
    db.run("SELECT count(*) FROM queen.pop('shop.orders', 'billing', 20000, auto_ack => true)").await;
}

async fn maintain_after(db: &Db, seconds: i32) {
    db.run(&format!("SELECT pg_sleep({seconds})")).await;
    db.run("SELECT queen.maintain()").await;
}

#[tokio::test]
async fn each_holder_is_named_with_the_statement_that_drops_it() {
    let db = shop(10_000).await;
    db.run("SELECT queen.pop('shop.orders', 'slow')").await;
    maintain_after(&db, 1).await;
    assert_eq!(db.rows(HELD).await, "by_name:10000 polled:10000 slow:10000 waited:10000");
    for group in ["by_name", "polled", "slow", "waited"] {
        assert_eq!(db.rows(STORED).await, "10000");
        let remedy = format!(
            "SELECT substring(description FROM 'SELECT .*') FROM queen.problems()
              WHERE kind = 'retention_held' AND consumer_group = '{group}'"
        );
        db.run(&db.rows(&remedy).await).await;
        assert_eq!(db.rows(&remedy).await, "");
        maintain_after(&db, 1).await;
    }
    assert_eq!(db.rows(STORED).await, "0");
}

#[tokio::test]
async fn the_idle_time_ends_all_holds() {
    let db = shop(3).await;
    db.configure("shop.orders", r#"{"groupIdleSeconds": 1000}"#).await;
    maintain_after(&db, 500).await;
    assert_eq!(db.rows(HELD).await, "by_name:3 polled:3 waited:3");
    maintain_after(&db, 5000).await;
    assert_eq!([db.rows(HELD).await, db.rows(STORED).await], ["~", "0"]);
    assert_eq!(db.rows("SELECT count(*) FROM queen.subscription WHERE name = 'by_name'").await, "1");
}

#[tokio::test]
async fn a_stored_queue_of_the_defaults_0_4_keeps_unused_holds_until_the_idle_time_changes() {
    for (defaults, held, stored) in [("0.4", "by_name:3 polled:3", "3"), ("0.5", "~", "0"), ("0.7", "~", "0")] {
        let db = shop(3).await;
        db.configure("shop.orders", r#"{"groupIdleSeconds": 1000}"#).await;
        let setup =
            json!({"setUpAs": null, "chosen": ["completedRetentionSeconds", "groupIdleSeconds"], "defaults": defaults});
        db.store_old_options("shop.orders", json!({"jobSetup": setup})).await;
        maintain_after(&db, 500).await;
        for other_change in ["{}", r#"{"owner": "ada"}"#, r#"{"groupIdleSeconds": 1000}"#] {
            db.configure("shop.orders", other_change).await;
            maintain_after(&db, 5000).await;
            assert_eq!([db.rows(HELD).await, db.rows(STORED).await], [held, stored], "{defaults}, {other_change}");
        }
        db.configure("shop.orders", r#"{"groupIdleSeconds": 999}"#).await;
        maintain_after(&db, 500).await;
        maintain_after(&db, 5000).await;
        assert_eq!([db.rows(HELD).await, db.rows(STORED).await], ["~", "0"], "{defaults}");
    }
}

#[tokio::test]
async fn a_hold_lasts_while_its_group_is_active_or_paused_and_returns_with_it() {
    let db = shop(3).await;
    db.configure("shop.orders", r#"{"groupIdleSeconds": 1000}"#).await;
    maintain_after(&db, 1).await;
    db.run("SELECT pg_sleep(5000)").await;
    db.run("CALL queen.wait('shop.orders', 'waited', 0)").await;
    for _ in 0..2 {
        maintain_after(&db, 1).await;
        assert_eq!(db.rows(HELD).await, "waited:3");
    }
    db.run(BY_NAME).await;
    maintain_after(&db, 1).await;
    assert_eq!(db.rows(HELD).await, "by_name:3 waited:3");
    db.run("SELECT queen.pause_group('shop.orders', 'by_name')").await;
    maintain_after(&db, 5000).await;
    assert_eq!(db.rows(HELD).await, "by_name:3");
}
