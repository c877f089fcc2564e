//! Who turns blocking on and off.

use super::*;

async fn option_of(db: &Db, group: &str) -> String {
    db.rows(&format!("SELECT queen.configure_group('q', '{group}') -> 'blockOnDeadLetter'")).await
}

#[tokio::test]
async fn a_subscriber_stops_new_blocks_and_only_an_administrator_frees_keys() {
    let db = Db::new().await;
    declare(&db, "g", json!({"blockOnDeadLetter": true})).await;
    declare(&db, "g", json!({})).await;
    publish(&db, "k", "a b").await;
    fail_next(&db, "g").await;
    declare(&db, "g", json!({"blockOnDeadLetter": false})).await;
    publish(&db, "later", "x y").await;
    assert_eq!([fail_next(&db, "g").await, drain(&db, "g").await], ["x", "y"]);
    assert_eq!(drain_with(&db, "pop('q', 'g', 9, 'k')").await, "");
    assert!(db.notices(&set_blocking("false")).contains("1 blocked key(s) go on"));
    assert!(declare(&db, "g", json!({"blockOnDeadLetter": true})).await.contains("an administrator has set"));
    assert_eq!(option_of(&db, "g").await, "false");
    // Only later dead letters block.
    db.run(&format!("{}; {REPLAY} WHERE partition = 'k'", set_blocking("null"))).await;
    assert_eq!([option_of(&db, "g").await, drain(&db, "g").await], ["true", "b a"]);
}

#[tokio::test]
async fn a_group_blocks_from_its_first_ordered_subscriber_unless_that_declines() {
    let db = Db::new().await;
    // Up to 0.8.0, a subscriber could leave its group without a value.
    declare(&db, "stored", json!({})).await;
    db.run("UPDATE queen.subscription SET options = options::jsonb #- '{declared,blockOnDeadLetter}' #- '{blockOnDeadLetter}'").await;
    db.run("SELECT queen.pop('q', 'sql')").await;
    for (group, settings, expected) in [
        ("new", json!({}), "true"),
        ("sql", json!({}), "true"),
        ("stored", json!({}), "~"),
        ("unordered", json!({"ordered": false}), "~"),
        ("webhooks", json!({"blockOnDeadLetter": false}), "false"),
    ] {
        assert_eq!([declare(&db, group, settings).await, option_of(&db, group).await], ["[]", expected], "{group}");
    }
}

#[tokio::test]
async fn settings_that_cannot_work_are_refused_or_warned_of() {
    let db = Db::new().await;
    assert_eq!(db.sqlstate(&set_blocking("1")).await, "QN006");
    assert!(
        db.error(r#"SELECT queen.configure('q', '{"blockOnDeadLetter": true}')"#).await.1.contains("configure_group")
    );
    db.pop("'q', 'g', conflation => true").await;
    assert_eq!(db.sqlstate(&set_blocking("true")).await, "QN006");
    assert!(declare(&db, "h", json!({"blockOnDeadLetter": true, "ordered": false})).await.contains("has no effect"));
    for settings in [json!({"rebuildOf": "r"}), json!({"rebuildOf": ""}), json!({"rebuildOf": "h", "ordered": false})] {
        assert_eq!(
            db.sqlstate(&format!("SELECT queen.declare_events('q', 'r', '{}')", subscriber(settings))).await,
            "QN006"
        );
    }
}
