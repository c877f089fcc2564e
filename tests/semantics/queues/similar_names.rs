//! Names that look alike stay allowed and distinct, and people are told about them.

use crate::support::{Db, push_and_file_dead_letter};

#[tokio::test]
async fn creating_a_confusing_name_sends_a_notice() {
    let db = Db::new().await;
    for (sql, notice) in [
        ("SELECT queen.push('orders ', '1')", "queue \"orders \": it begins or ends with a space"),
        ("SELECT queen.configure('..')", "queue \"..\": browsers and curl"),
        ("SELECT queen.push('q', '1', ' p')", "partition \" p\""),
        ("SELECT queen.pop('q', 'a\u{200b}b')", "consumer group \"a\\u{200b}b\""),
        ("BEGIN; SELECT queen.pop('q', 'g ', subscription_mode => 'all'); COMMIT", "consumer group \"g \""),
        ("SET client_encoding = LATIN1; SELECT FROM queen.configure('cafe' || chr(769))", "queue \"cafe\\u{301}\""),
    ] {
        let notices = db.notices(sql);
        assert!(notices.contains(&format!("NOTICE:  check the name of the new {notice}")), "{notices}");
        assert!(!db.notices(sql).contains("check the name"), "{sql}");
    }
    assert_eq!(db.notices("SELECT queen.push('caf\u{e9} au lait', '1')"), "");
}

#[tokio::test]
async fn status_reports_queues_and_groups_that_look_alike() {
    let db = Db::new().await;
    for queue in ["orders", "orders ", "caf\u{e9}", "cafe\u{301}", "alone ", "Orders"] {
        db.configure(queue, "{}").await;
    }
    for arguments in ["'orders', 'g'", "'orders', ' g'", "'Orders', 'g '"] {
        db.pop(arguments).await;
    }
    let reported =
        "SELECT a ->> 'queue', a ->> 'group', a ->> 'count' FROM json_array_elements(queen.status() -> 'attention') a
                     WHERE a ->> 'kind' = 'similar_names' ORDER BY 1";
    assert_eq!(db.rows(reported).await, "cafe\u{301}|~|2\norders| g|2\norders |~|2");
}

#[tokio::test]
async fn a_replay_keeps_outer_spaces_only_if_the_destination_has_them() {
    let db = Db::new().await;
    let id = push_and_file_dead_letter(&db, "g").await;
    db.push_to("trail ", "p ", "x").await;
    for (to, expected) in [("'trail ', 'p '", "trail |p "), ("'trail ', ' p'", "trail |p"), ("' new', 'p '", "new|p")] {
        let moved = format!("SELECT m ->> 'queue', m ->> 'partition' FROM queen.dlq_move_v1('{id}', {to}) m");
        assert_eq!(db.rows(&format!("BEGIN; {moved}; ROLLBACK")).await, expected);
        let plan = format!("SELECT FROM queen.dlq_plan('r', 'c', '{{{id}}}', NULL, {to})");
        db.run(&format!("BEGIN; {plan}")).await;
        assert_eq!(db.rows("SELECT to_queue, to_partition FROM queen.replay_plans; ROLLBACK").await, expected);
    }
}
