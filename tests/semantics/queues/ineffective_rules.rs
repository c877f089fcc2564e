//! The checkup names `deadLetterRules` that no consumer of the queue can trigger.

use crate::support::Db;

const FINDING: &str = "FROM queen.checkup() WHERE kind = 'ineffective_rules'";
const RULES: &str = r#"{"deadLetterRules": [{"pattern": "has no sku", "class": "poison"}]}"#;

const SUBSCRIBER: &str = r#"SELECT queen.declare_events('q', 'mailer', '{"handlers": [{"types": ["*"]}]}')"#;
const PLAIN_CONSUMER: &str = "SELECT queen.pop('q', 'plain')";

fn worker(group: &str, library: &str) -> String {
    format!(
        r#"SELECT queen.declare_jobs('q', '{group}'), queen.pop('q', '{group}'),
                  queen.report_worker('w', '{group}', '{{other, q}}', '{{"library": "{library} 0.7.0", "stopped": true}}')"#
    )
}

async fn queue_with(options: &str, consumers: &[&str]) -> Db {
    let db = Db::new().await;
    db.configure("q", options).await;
    for consumer in consumers {
        db.run(consumer).await;
    }
    db
}

#[tokio::test]
async fn rules_of_a_queue_that_only_libraries_read_are_reported() {
    let [python, rust, typescript] = ["python", "rust", "typescript"].map(|library| worker(library, library));
    for consumers in [&[&*python][..], &[&rust, &typescript], &[SUBSCRIBER], &[&python, SUBSCRIBER]] {
        let db = queue_with(RULES, consumers).await;
        assert_eq!(db.rows(&format!("SELECT subject, harm LIKE '%Fatal%' {FINDING}")).await, "q|t", "{consumers:?}");
        db.run(&db.rows(&format!("SELECT statement {FINDING}")).await).await;
        assert_eq!(db.rows(&format!("SELECT subject {FINDING}")).await, "", "{consumers:?}");
    }
}

#[tokio::test]
async fn rules_that_may_apply_to_a_group_are_not_reported() {
    let (python, homemade) = (worker("jobs", "python"), worker("jobs", "homemade"));
    let of_other_queue = r#"SELECT queen.report_worker('w', 'plain', '{other}', '{"library": "python 0.7.0"}')"#;
    for consumers in [
        &[][..],
        &[PLAIN_CONSUMER],
        &[&homemade],
        &[&python, PLAIN_CONSUMER, of_other_queue],
        &[PLAIN_CONSUMER, &python],
        &[SUBSCRIBER, PLAIN_CONSUMER],
        &[&python, PLAIN_CONSUMER, "SELECT queen.drop_consumer_group('jobs', 'q', force => true)"],
    ] {
        let db = queue_with(RULES, consumers).await;
        assert_eq!(db.rows(&format!("SELECT subject {FINDING}")).await, "", "{consumers:?}");
    }
    let db = queue_with("{}", &[&python]).await;
    assert_eq!(db.rows(&format!("SELECT subject {FINDING}")).await, "");
}
