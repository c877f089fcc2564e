//! Every way to push or schedule a message checks it by the same rules.

use crate::support::{Db, quote};
use serde_json::json;

#[tokio::test]
async fn the_limit_of_payloads_holds_for_every_way_to_push() {
    let db = Db::new().await;
    db.run("SET queen.max_payload_bytes = 1024").await;
    let payload = "111".repeat(400);
    let items = quote(&format!(r#"[{{"queue": "q", "payload": {payload}}}]"#));
    let timers = json!([{
        "op": "schedule", "queue": "q", "timerKey": "k", "delayMs": 0, "txn": "t", "payload": "MTEx".repeat(400),
    }]);
    for call in [
        format!("push('q', '{payload}')"),
        format!("push('q', '{payload}', delay => '1 hour')"),
        format!("push_many('q', '{{{payload}}}')"),
        format!("push_items({items})"),
        format!("push_batch({items})"),
        format!("push_batch_json({items})"),
        format!("timers_json({})", quote(&timers.to_string())),
    ] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.{call}")).await, "QN003", "{}", &call[..20]);
    }
}
