//! `cancel` beside open transactions.

use crate::one_queue::*;
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn cancel_waits_for_another_cancel_and_then_cancels() {
    let [session, open, observer] = sessions().await;
    for (id, end, answer, left) in [
        ("a", "COMMIT", "cancelled", "b"),
        ("a", "ROLLBACK", "cancelled", "b c"),
        ("c", "COMMIT", "done", "a b"),
        ("c", "ROLLBACK", "cancelled", "a b"),
    ] {
        create(&session, json!({"parallel": "all"})).await;
        push(&session, "a b c").await;
        assert_eq!(open.one(&format!("BEGIN; {}", cancel("c"))).await, "cancelled");
        let (second, _) = session.start_and_watch(&observer, &cancel(id)).await;
        open.run(end).await;
        assert_eq!(text(second.result().await), answer, "{id} {end}");
        assert_eq!(drain(&session).await, left, "{id} {end}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cancel_answers_running_at_once_while_an_open_transaction_has_popped_the_message() {
    let [session, open, observer] = sessions().await;
    for history in ["new", "failed", "released", "expired", "rolled back"] {
        for arguments in ["", "auto_ack => true"] {
            create(&session, json!({"parallel": "all"})).await;
            push(&session, "a").await;
            match history {
                "failed" => succeed(&session, &nack(&pop(&session, "").await[0], None)).await,
                "released" => session.run("SELECT queen.release(lease_id) FROM queen.pop('q', 'g')").await,
                "expired" => {
                    pop(&session, "lease_seconds => 1").await;
                    outlast_short_leases(&session).await;
                }
                "rolled back" => session.run("BEGIN; SELECT queen.pop('q', 'g'); ROLLBACK").await,
                _ => {}
            }
            open.run("BEGIN").await;
            assert_eq!(ids(&pop(&open, arguments).await), "a", "{history} {arguments}");
            assert_eq!(without_waiting(&session, &observer, &cancel("a")).await, "running", "{history} {arguments}");
            open.run("ROLLBACK").await;
            assert_eq!(ids(&wait_and_pop(&session, "").await), "a", "{history} {arguments}");
        }
    }
}
