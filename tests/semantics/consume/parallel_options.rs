//! Parallel partitions together with deadlines and limits.

use crate::support::Db;

#[tokio::test]
async fn an_expired_retry_files_no_other_message() {
    let db = Db::new().await;
    db.configure("q", r#"{"parallel": "all", "retryBackoff": "none", "deadlines": false}"#).await;
    db.run(
        r#"SELECT queen.push('q', '1', transaction_id => id, headers => '{"x-deadline": "2001-01-01T00:00:00Z"}')
             FROM unnest('{a, b, c, d, e}'::text[]) id"#,
    )
    .await;
    let batch = db.pop("'q', batch => 5").await;
    db.ack_all(&batch, &[("a", "failed"), ("b", "completed"), ("c", "completed"), ("e", "completed")]).await;
    db.configure("q", r#"{"deadlines": true}"#).await;
    assert_eq!(db.pop("'q', batch => 5").await.ids, "");
    assert_eq!(db.rows("SELECT transaction_id FROM queen.dlq()").await, "a");
    assert_eq!(db.ack(&batch, "d", "completed").await, "ok released");
}

#[tokio::test]
async fn concurrency_does_not_limit_pops_with_auto_ack() {
    let db = Db::new().await;
    for option in ["concurrency", "partitionConcurrency"] {
        db.configure(option, &format!(r#"{{"parallel": "all", "{option}": 2}}"#)).await;
        db.push(option, "a b c d e f g h i j k l").await;
        let pop = |more: &str| format!("'{option}', batch => 5, {more}");
        assert_eq!(db.pop(&pop("auto_ack => true")).await.ids, "a b c d e", "{option}");
        assert_eq!(db.pop(&pop("auto_ack => false")).await.ids, "f g", "{option}");
        assert_eq!(db.pop(&pop("auto_ack => false")).await.ids, "", "{option}");
        assert_eq!(db.pop(&pop("auto_ack => true")).await.ids, "h i j k l", "{option}");
        db.push(option, "m n o").await;
        assert_eq!(db.pop(&pop("auto_ack => true, partition => 'Default'")).await.ids, "m n o", "{option}");
    }
}
