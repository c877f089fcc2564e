//! Each test follows messages from their failure to the dead letter, or to the replay.

use crate::support::*;
use queen_tests::session::{Session, quote};
use queen_tests::shared_cluster;
use serde_json::json as value;

/// At most two retries within ten minutes, with increasing random pauses.
const LIMITED_RETRIES: &str = r#"{"retryLimit": 2, "retryBackoff": "exponential", "retryDelay": 60000, "retryJitter": 0.2,
    "maxElapsedSeconds": 600, "deadLetterTo": ".dead",
    "deadLetterRules": [{"pattern": "timed? ?out", "class": "transient", "code": "db_timeout"}]}"#;

#[queen_tests::on_both_engines]
async fn a_message_without_retries_left_has_one_dead_letter_with_its_original_id() {
    let session = new_database().await;
    configure(&session, "orders", LIMITED_RETRIES).await;
    push(&session, "orders", r#"{"order": 847}"#, "msg-847").await;
    let original = session.one("SELECT message_id FROM queen.messages('orders')").await;
    for attempt in 1..=3 {
        let message = pop_one(&session, "orders").await;
        assert_eq!(
            (message.id.as_str(), message.transaction_id.as_str(), message.attempt),
            (&*original, "msg-847", attempt)
        );
        assert_eq!(nack(&session, &message, "connection timed out", None).await, attempt == 3);
        assert_eq!(pop(&session, "orders").await, None, "the message pauses, or is a dead letter");
        end_leases_and_pauses(&session).await;
    }
    assert_eq!(pop(&session, "orders").await, None);
    let record = query_text(
        &session,
        "SELECT message_id, transaction_id, failure_class, error_code, reason, attempts, retry_count, status
           FROM queen.dlq()",
    )
    .await;
    assert_eq!(record, format!("{original}|msg-847|transient|db_timeout|retries_exhausted|3|2|pending"));
    let copy = query_text(
        &session,
        "SELECT headers ->> 'x-original-message-id', headers ->> 'x-attempts' FROM queen.messages('orders.dead')",
    )
    .await;
    assert_eq!(copy, format!("{original}|3"));
}

#[queen_tests::on_ordered_engine]
async fn malformed_and_poison_messages_are_filed_with_redacted_payload_and_error() {
    let session = new_database().await;
    configure(
        &session,
        "orders",
        r#"{"deadLetterPayload": "redact", "redactionAllow": ["$.order"], "maxDeliveries": 3}"#,
    )
    .await;
    // A push of invalid JSON is refused.
    let broken = quote(r#"[{"queue": "orders", "payload": {"card": 4111"#);
    assert_eq!(sqlstate(&session, &format!("SELECT queen.push_batch({broken})")).await, "22P02");
    // The payload is valid JSON, but the consumer cannot decode it. It is delivered once.
    push(&session, "orders", r#""{\"card\": 4111111111111111""#, "malformed").await;
    // The payload is valid, but crashes the consumer, so its leases expire without an acknowledgment.
    push(&session, "orders", r#"{"order": 2, "card": "4111111111111111"}"#, "poison").await;
    push(&session, "orders", r#"{"order": 3}"#, "healthy").await;
    let message = pop_one(&session, "orders").await;
    let text = "cannot read {\"card\": 4111111111111111";
    assert!(nack(&session, &message, text, Some("decode_error")).await, "a decode error is not retried");
    let mut deliveries = Vec::new();
    while let Some(message) = pop(&session, "orders").await {
        deliveries.push(message.transaction_id.clone());
        match message.transaction_id.as_str() {
            "healthy" => complete(&session, &message).await,
            _ => end_leases_and_pauses(&session).await,
        }
        assert!(deliveries.len() < 10, "{deliveries:?}");
    }
    assert_eq!(deliveries, ["poison", "poison", "poison", "healthy"]);
    let records = query_text(
        &session,
        "SELECT transaction_id, failure_class, reason, attempts, redaction, payload_text, error
           FROM queen.dlq() ORDER BY \"offset\"",
    )
    .await;
    let (malformed, poison) = records.split_once('\n').expect("two records");
    assert_eq!(
        malformed,
        "malformed|malformed|decode_error|1|redacted|\"[REDACTED]\"|cannot read {\"card\": [REDACTED]"
    );
    let poisoned = "poison|poison|max_deliveries|3|redacted|{\"order\":2,\"card\":\"[REDACTED]\"}|";
    // The order of keys in a redacted payload is not defined.
    let normalize = |text: &str| {
        text.replace(' ', "").replace(r#"{"card":"[REDACTED]","order":2}"#, r#"{"order":2,"card":"[REDACTED]"}"#)
    };
    assert!(normalize(poison).starts_with(poisoned), "{poison}");
}

#[queen_tests::on_both_engines]
async fn a_message_filed_again_after_a_lost_response_has_one_dead_letter() {
    let session = new_database().await;
    configure(&session, "orders", r#"{"deadLetterTo": ".dead"}"#).await;
    push(&session, "orders", "1", "msg-847").await;
    // The consumer files the message, but its session ends before it receives the response.
    let doomed = second_session(&session).await;
    let message = pop_one(&doomed, "orders").await;
    assert!(nack(&doomed, &message, "no such product", Some("fatal")).await);
    session.terminate(doomed.pid).await;
    // Another consumer reports the same failure again.
    let again = format!("SELECT n.success, n.error FROM {} n", nack_sql(&message, "no such product", Some("fatal")));
    let response = query_text(&session, &again).await;
    assert!(response.starts_with("f|"), "{response}");
    // A redelivery with the same failure creates neither a second dead letter nor a second copy.
    session.run("SELECT queen.seek('orders', 'g', to_timestamp => '-infinity')").await;
    let redelivered = pop_one(&session, "orders").await;
    assert_eq!(redelivered.id, message.id);
    assert!(nack(&session, &redelivered, "no such product", Some("fatal")).await);
    assert_eq!(
        query_text(&session, "SELECT count(*), min(message_id::text) FROM queen.dlq()").await,
        format!("1|{}", message.id)
    );
    assert_eq!(session.number("SELECT queen.dlq_count('orders')").await, 1);
    assert_eq!(session.number("SELECT count(*) FROM queen.messages('orders.dead')").await, 1);
}

#[queen_tests::on_both_engines]
async fn a_message_is_not_acknowledged_until_its_dead_letter_is_committed() {
    let session = new_database().await;
    configure(&session, "orders", r#"{"deadLetterTo": ".dead"}"#).await;
    push(&session, "orders", "1", "msg-847").await;
    let check_unsettled = async |reason: &str| {
        assert_eq!(session.number("SELECT count(*) FROM queen.dlq()").await, 0, "{reason}");
        assert_eq!(session.number("SELECT count(*) FROM queen.messages('orders.dead')").await, 0, "{reason}");
        assert_eq!(
            session.number("SELECT settled FROM queen.group_partitions WHERE queue = 'orders'").await,
            -1,
            "{reason}"
        );
    };
    // The session ends between the response and the commit.
    let doomed = second_session(&session).await;
    let message = pop_one(&doomed, "orders").await;
    doomed.run("BEGIN").await;
    assert!(nack(&doomed, &message, "no such product", Some("fatal")).await);
    session.terminate(doomed.pid).await;
    check_unsettled("no commit").await;
    // The table of dead letters is locked.
    let blocker = second_session(&session).await;
    blocker.run("BEGIN; LOCK TABLE queen.dead_letter_record IN SHARE MODE").await;
    session.run("SET lock_timeout = '100 ms'").await;
    let file = format!("SELECT {}", nack_sql(&message, "no such product", Some("fatal")));
    assert_eq!(sqlstate(&session, &file).await, "55P03");
    check_unsettled("lock timeout").await;
    blocker.run("ROLLBACK").await;
    end_leases_and_pauses(&session).await;
    let redelivered = pop_one(&session, "orders").await;
    assert_eq!(redelivered.id, message.id);
    assert!(nack(&session, &redelivered, "no such product", Some("fatal")).await);
    assert_eq!(session.number("SELECT count(*) FROM queen.dlq()").await, 1);
    assert_eq!(session.number("SELECT count(*) FROM queen.messages('orders.dead')").await, 1);
}

/// Pops an order, reserves its article unless that was done before, and acknowledges. Returns the number of new
/// reservations, or `None` if there was no message.
async fn pop_and_reserve(session: &Session) -> Option<i64> {
    session.run("BEGIN").await;
    let message = pop(session, "orders").await;
    let mut reserved = None;
    if let Some(message) = &message {
        let original = format!(
            "SELECT coalesce(m.headers ->> 'x-causation-id', m.message_id::text) FROM queen.messages('orders') m
              WHERE m.message_id = '{}'",
            message.id
        );
        let id = session.one(&original).await;
        reserved = Some(reserve(session, &id).await);
        complete(session, message).await;
    }
    session.run("COMMIT").await;
    reserved
}

/// Reserves an article for a message id. Returns 0 if the unique constraint shows that this was done before.
async fn reserve(session: &Session, id: &str) -> i64 {
    let new = "SELECT 'inventory', {id}::uuid ON CONFLICT DO NOTHING RETURNING 1".replace("{id}", &quote(id));
    session
        .number(&format!(
            "WITH new AS (INSERT INTO processed_message {new}),
              taken AS (UPDATE inventory SET stock = stock - 1 WHERE EXISTS (SELECT FROM new) RETURNING 1)
         SELECT count(*) FROM taken"
        ))
        .await
}

#[queen_tests::on_both_engines]
async fn a_replay_and_repeated_deliveries_of_an_order_reserve_it_once() {
    for committed_before_it_timed_out in [false, true] {
        let session = new_database().await;
        session.run(
            "CREATE TABLE processed_message (consumer_name text, message_id uuid, PRIMARY KEY (consumer_name, message_id));
             CREATE TABLE inventory (stock int); INSERT INTO inventory VALUES (10)",
        )
        .await;
        configure(&session, "orders", r#"{"requireApproval": true}"#).await;
        push(&session, "orders", "1", "msg-847").await;
        let message = pop_one(&session, "orders").await;
        if committed_before_it_timed_out {
            assert_eq!(reserve(&session, &message.id).await, 1);
        }
        assert!(nack(&session, &message, "statement timeout", Some("fatal")).await);
        set_actor(&session, "ada").await;
        let plan = create_plan(&session, "orders", "").await;
        set_actor(&session, "bob").await;
        assert_eq!(change_plan(&session, "dlq_approve", &plan).await, "approved");
        change_plan(&session, "dlq_run", &plan).await;
        run_replays(&session).await;
        let first = i64::from(!committed_before_it_timed_out);
        assert_eq!(pop_and_reserve(&session).await, Some(first), "the replay");
        // Deliver the original and its replay once more.
        session.run("SELECT queen.seek('orders', 'g', to_timestamp => '-infinity')").await;
        assert_eq!(pop_and_reserve(&session).await, Some(0), "the original");
        assert_eq!(pop_and_reserve(&session).await, Some(0), "the replay again");
        assert_eq!(pop_and_reserve(&session).await, None);
        assert_eq!(
            query_text(&session, "SELECT stock, (SELECT count(*) FROM processed_message) FROM inventory").await,
            "9|1"
        );
    }
}

#[queen_tests::on_both_engines]
async fn unapproved_expired_and_too_large_replays_are_refused() {
    let session = new_database().await;
    configure(&session, "orders", r#"{"requireApproval": true}"#).await;
    file_dead_letters(&session, "orders", &["a", "b", "c"]).await;
    let before = session.number("SELECT count(*) FROM queen.messages('orders')").await;
    set_actor(&session, "ada").await;
    let too_large = r#"SELECT queen.dlq_plan('r', 'c', filter => '{"queue": "orders"}', max_records => 2)"#;
    assert_eq!(sqlstate(&session, too_large).await, "QN025", "over the limit");
    let unapproved = create_plan(&session, "orders", "").await;
    assert_eq!(sqlstate(&session, &format!("SELECT queen.dlq_run('{unapproved}')")).await, "QN022", "unapproved");
    assert_eq!(
        sqlstate(&session, &format!("SELECT queen.dlq_approve('{unapproved}')")).await,
        "QN026",
        "by its planner"
    );
    // One plan expires before its approval, the other after it.
    let approved = create_plan(&session, "orders", ", expires_in => '1 hour'").await;
    let expired = create_plan(&session, "orders", ", expires_in => '1 hour'").await;
    set_actor(&session, "bob").await;
    assert_eq!(change_plan(&session, "dlq_approve", &approved).await, "approved");
    session
        .run(&format!(
            "UPDATE queen.replay_plan SET expires_at = clock_timestamp() WHERE plan_id IN ('{approved}', '{expired}')"
        ))
        .await;
    assert_eq!(sqlstate(&session, &format!("SELECT queen.dlq_run('{approved}')")).await, "QN023", "expired");
    assert_eq!(sqlstate(&session, &format!("SELECT queen.dlq_approve('{expired}')")).await, "QN023", "expired");
    run_replays(&session).await;
    assert_eq!(session.number("SELECT count(*) FROM queen.messages('orders')").await, before, "nothing was moved");
    assert_eq!(
        query_text(&session, "SELECT count(*), min(status), max(status) FROM queen.dlq()").await,
        "3|pending|pending"
    );
}

const SECRETS: [&str; 6] = [
    "sk-live-51H8xJ2eZvKYlo2CQW7dNzTq",
    "ghp_16C7e42F292c6912E7710c838347Ae178B4a",
    "bearer-token-5512-abcdef",
    "4111111111111111",
    "hunter2-of-the-database",
    "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiI0NyJ9.c2lnbmF0dXJlLW9mLTQ3",
];

#[queen_tests::on_both_engines]
async fn secrets_appear_in_no_dead_letter_log_or_alert() {
    for protection in ["redact", "encrypt"] {
        assert_no_secret_appears(protection).await;
    }
}

async fn assert_no_secret_appears(protection: &str) {
    let session = new_database().await;
    session.run(&format!("SET queen.encryption_keys = 'k:{}'", "01".repeat(32))).await;
    let options = value!({"deadLetterPayload": protection, "redactionAllow": ["$.order"], "deadLetterTo": ".dead", "autoPauseCount": 1});
    configure(&session, "orders", &options.to_string()).await;
    let payload =
        value!({"order": 1, "key": SECRETS[0], "nested": [{"card": SECRETS[3]}, SECRETS[1]], "pw": SECRETS[4]});
    let headers = value!({"authorization": format!("Bearer {}", SECRETS[2]), "cookie": SECRETS[5], "note": format!("card {}", SECRETS[3])});
    session
        .run(&format!(
            "SELECT queen.push('orders', {}, headers => {}, transaction_id => 'a')",
            quote(&payload.to_string()),
            quote(&headers.to_string())
        ))
        .await;
    let frame = format!(
        "    at charge (key {}, token {}, Authorization: Bearer {}, card {}) postgres://app:{}@db/app {}\n",
        SECRETS[0], SECRETS[1], SECRETS[2], SECRETS[3], SECRETS[4], SECRETS[5]
    );
    let trace = format!("Error: declined\n{}", frame.repeat((1 << 20) / frame.len() + 1));
    let message = pop_one(&session, "orders").await;
    assert!(nack(&session, &message, &trace, Some("fatal")).await);

    // Check every table except `segment`, which stores the messages as they were pushed.
    let tables = session
        .rows(
            "SELECT relname FROM pg_class
              WHERE relnamespace = 'queen'::regnamespace AND relkind = 'r' AND relname <> 'segment' ORDER BY 1",
        )
        .await;
    session.run("SET bytea_output = hex").await;
    let mut places = Vec::new();
    for table in tables.iter().flatten().flatten() {
        places.push((table.clone(), query_text(&session, &format!("SELECT t::text FROM queen.{table} t")).await));
    }
    assert!(places.iter().any(|(table, text)| table == "dead_letter_record" && text.contains("5b52454441435445445d")));
    // An operator may decrypt what is encrypted, so that is read as the console does.
    let redacted = format!("redacted => {}", protection == "encrypt");
    for (place, sql) in [
        ("forwarded", &*format!("SELECT m::text FROM queen.messages('orders.dead', {redacted}) m")),
        ("list", &format!("SELECT queen.dlq_list_json({redacted})")),
        ("plan", r#"SELECT queen.dlq_plan('r', 'c', filter => '{"queue": "orders"}', dry_run => true)"#),
        ("figures that alerts are made of", "SELECT s::text FROM queen.dlq_stats() s"),
        ("pause", "SELECT g::text FROM queen.consumer_groups g WHERE paused_at IS NOT NULL"),
        ("audit", "SELECT e::text FROM queen.dlq_events() e"),
    ] {
        let text = query_text(&session, sql).await;
        assert!(!text.is_empty(), "{place}");
        places.push((place.to_owned(), text));
    }
    places.push(("log".to_owned(), shared_cluster().log()));
    for (place, text) in &places {
        for secret in SECRETS {
            let hex: String = secret.bytes().map(|b| format!("{b:02x}")).collect();
            assert!(!text.contains(secret) && !text.contains(&hex), "{secret} in {place}");
        }
    }
    assert_eq!(
        query_text(&session, "SELECT octet_length(error) <= 4096, payload ->> 'order' FROM queen.dlq()").await,
        "t|1"
    );
}

/// Processes an order in one transaction: stores an effect, pushes it to the next queue and acknowledges. Checks that
/// `watcher` sees effect and acknowledgment only after the commit. Returns whether there was a message.
async fn process_order(session: &Session, watcher: &Session, queue: &str, next_queue: Option<&str>) -> bool {
    session.run("BEGIN").await;
    let Some(message) = pop(session, queue).await else {
        session.run("COMMIT").await;
        return false;
    };
    let effects = format!("SELECT count(*) FROM effect WHERE step = {}", quote(queue));
    let settled = format!(
        "SELECT coalesce(sum(settled + 1), 0) FROM queen.group_partitions WHERE consumer_group = 'g' AND queue = {}",
        quote(queue)
    );
    let counts = async || (watcher.number(&effects).await, watcher.number(&settled).await);
    let before = counts().await;
    let order = format!("{}::jsonb ->> 'order'", quote(&message.payload));
    session.run(&format!("INSERT INTO effect VALUES ({}, {order})", quote(queue))).await;
    if let Some(next_queue) = next_queue {
        session
            .run(&format!(
                "SELECT queen.push({}, {}, transaction_id => {} || ({order}))",
                quote(next_queue),
                quote(&message.payload),
                quote(&format!("{next_queue}-"))
            ))
            .await;
    }
    complete(session, &message).await;
    assert_eq!(counts().await, before, "nothing is visible before the commit");
    session.run("COMMIT").await;
    let after = counts().await;
    assert_eq!(after.0, before.0 + 1);
    assert!(after.1 > before.1, "the message is settled");
    true
}

#[queen_tests::on_both_engines]
async fn replayed_orders_pass_through_three_queues_with_one_effect_in_each() {
    let session = new_database().await;
    let watcher = second_session(&session).await;
    // There is no unique constraint, so a second effect would be visible.
    session.run("CREATE TABLE effect (step text, id text)").await;
    file_dead_letters(&session, "inventory", &["o1", "o2", "o3", "o4", "o5"]).await;
    let plan = create_plan(&session, "inventory", ", canary => 2").await;
    change_plan(&session, "dlq_run", &plan).await;
    run_replays(&session).await;
    let canary = async || json(&session, &format!("SELECT queen.dlq_plan_status('{plan}') -> 'canary'")).await;
    let now = canary().await;
    assert_eq!((&now["replayed"], &now["stillPending"]), (&value!(2), &value!(2)));
    let steps = [("inventory", Some("payment")), ("payment", Some("notification")), ("notification", None)];
    for (queue, next_queue) in steps {
        while process_order(&session, &watcher, queue, next_queue).await {}
    }
    let effects = "SELECT step, string_agg(id, ' ' ORDER BY id) FROM effect GROUP BY step ORDER BY step";
    assert_eq!(query_text(&session, effects).await, "inventory|o1 o2\nnotification|o1 o2\npayment|o1 o2");
    let ids = "SELECT string_agg(transaction_id, ' ' ORDER BY transaction_id) FROM queen.messages('notification')";
    assert_eq!(
        session.one(ids).await,
        "notification-o1 notification-o2",
        "transaction ids contain the order, not the attempt"
    );
    let now = canary().await;
    assert_eq!((&now["settled"], &now["failedAgain"], &now["stillPending"]), (&value!(2), &value!(0), &value!(0)));
    // Replay the remaining orders.
    change_plan(&session, "dlq_widen", &plan).await;
    run_replays(&session).await;
    for (queue, next_queue) in steps {
        while process_order(&session, &watcher, queue, next_queue).await {}
    }
    let all = "o1 o2 o3 o4 o5";
    assert_eq!(query_text(&session, effects).await, format!("inventory|{all}\nnotification|{all}\npayment|{all}"));
}
