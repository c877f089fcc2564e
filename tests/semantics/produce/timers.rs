//! Timers: messages that are pushed now and stored later.

use crate::support::{Db, quote};

impl Db {
    /// Makes all timers due, the one with the earliest `deliver_at` first.
    async fn make_timers_due(&self) {
        self.run(
            "UPDATE queen.timer t SET deliver_at = o.due_at, due_at = o.due_at
               FROM (SELECT ctid, now() - interval '100 ms' + row_number() OVER (ORDER BY deliver_at, updated_at) * interval '1 us' AS due_at
                       FROM queen.timer) o
              WHERE t.ctid = o.ctid",
        )
        .await;
    }

    /// Stores the messages whose time has come. Returns how many timers are left.
    async fn run_timers(&self) -> String {
        self.run("CALL queen.run_timers(60000)").await;
        self.rows("SELECT count(*) FROM queen.timer").await
    }

    /// Lets time pass until no timer is left.
    async fn run_all_timers(&self) {
        while self.run_timers().await != "0" {
            self.run("SELECT pg_sleep(0.005)").await;
        }
    }
}

#[queen_tests::on_both_engines]
async fn a_message_is_stored_exactly_as_pushed_once_its_time_has_come() {
    let db = Db::new().await;
    let trace = "0190aaaa-0000-7000-8000-00000000000f";
    let promised = db
        .rows(&format!(
            "SELECT message_id, transaction_id, queue, partition_id, status, \"offset\"
               FROM queen.push('q', '{{\"a\": 1}}', 'p', 't', '{trace}', '{{\"h\": 1}}', delay => '1 hour')"
        ))
        .await;
    let message_id = &promised[..36];
    assert_eq!(promised, format!("{message_id}|t|q|~|scheduled|~"));
    assert_eq!(db.run_timers().await, "1", "its time has not come");
    assert_eq!(db.rows("SELECT count(*) FROM queen.queues").await, "0", "the queue is created with the message");
    assert_eq!(
        db.rows("SELECT queue, timer_key = message_id::text, partition, transaction_id, last_error, deliver_at > now() FROM queen.timers").await,
        "q|t|p|t|~|t"
    );

    db.make_timers_due().await;
    assert_eq!(db.run_timers().await, "0");
    db.run_timers().await;
    assert_eq!(
        db.rows("SELECT message_id, transaction_id, partition, payload, trace_id, headers FROM queen.messages('q')")
            .await,
        format!("{message_id}|t|p|{{\"a\": 1}}|{trace}|{{\"h\": 1}}")
    );
}

#[queen_tests::on_both_engines]
async fn no_message_is_stored_before_its_time() {
    let db = Db::new().await;
    db.run("SELECT queen.push('q', '1', transaction_id => n::text, delay => n * interval '10 ms') FROM generate_series(-1, 20) n").await;
    db.run("CREATE TEMP TABLE expected AS SELECT transaction_id, deliver_at FROM queen.timers").await;
    db.run_all_timers().await;
    let stored = "SELECT count(*), bool_and(m.created_at >= e.deliver_at)
                    FROM expected e JOIN queen.messages('q') m USING (transaction_id)";
    assert_eq!(db.rows(stored).await, "22|t");
}

#[queen_tests::on_both_engines]
async fn a_rollback_also_undoes_scheduling_and_cancelling() {
    let db = Db::new().await;
    db.run("BEGIN; SELECT queen.push('q', '1', delay => '0'); ROLLBACK").await;
    db.run("BEGIN; SAVEPOINT s; SELECT queen.push('q', '2', delay => '0'); ROLLBACK TO s; SELECT queen.push('q', '3', delay => '0', timer_key => 'k'); COMMIT").await;
    db.run("BEGIN; SELECT queen.cancel_timer('q', 'k'); ROLLBACK").await;
    assert_eq!(db.run_timers().await, "0");
    assert_eq!(db.rows("SELECT payload FROM queen.messages('q')").await, "3");
}

#[queen_tests::on_both_engines]
async fn a_push_with_the_same_timer_key_replaces_the_message() {
    let db = Db::new().await;
    let push = |payload: i32, transaction_id: &str| {
        format!(
            "SELECT status FROM queen.push('q', '{payload}', transaction_id => '{transaction_id}', delay => '1 hour', timer_key => 'k')"
        )
    };
    assert_eq!(db.rows(&push(1, "a")).await, "scheduled");
    assert_eq!(db.rows(&push(2, "b")).await, "rescheduled");
    assert_eq!(db.rows("SELECT transaction_id, payload, status FROM queen.timer('q', 'k')").await, "b|2|scheduled");
    assert_eq!(db.rows("SELECT queen.cancel_timer('q', 'k', 'a')").await, "f", "the message a was replaced");
    db.make_timers_due().await;
    assert_eq!(db.run_timers().await, "0");
    assert_eq!(db.stored_ids("q").await, "b");
    // The key is free again.
    assert_eq!(db.rows(&push(3, "c")).await, "scheduled");
    assert_eq!(db.rows("SELECT queen.cancel_timer('q', 'k', 'c')").await, "t");
    assert_eq!(db.rows("SELECT queen.cancel_timer('q', 'k')").await, "f");
    assert_eq!(db.rows("SELECT (queen.timer('q', 'k')).message_id").await, "~");
}

#[queen_tests::on_both_engines]
async fn a_redacted_scheduled_message_hides_what_dead_letters_hide() {
    let db = Db::new().await;
    db.run(
        r#"SELECT queen.push('q', '{"order": 9, "card": "4111"}', headers => '{"authorization": "s3cret", "a": 1}',
                             delay => '1 hour', timer_key => 'k')"#,
    )
    .await;
    let read = "SELECT payload_text, headers, is_redacted, payload_bytes FROM queen.timer('q', 'k', redacted => true)";
    let whole = r#"{"card": "4111", "order": 9}|{"a": 1, "authorization": "s3cret"}|f|28"#;
    assert_eq!(db.rows(read).await, whole, "the queue does not exist yet");
    db.configure("q", r#"{"deadLetterPayload": "redact", "redactionAllow": ["$.order"]}"#).await;
    let hidden = r#"{"card":"[REDACTED]","order":9}|{"a": 1, "authorization": "[REDACTED]"}|t|31"#;
    assert_eq!(db.rows(read).await, hidden);
    assert_eq!(db.rows(&read.replace(", redacted => true", "")).await, whole);
}

#[queen_tests::on_both_engines]
async fn messages_without_a_timer_key_do_not_replace_each_other() {
    let db = Db::new().await;
    let id = db.rows("SELECT message_id FROM queen.push('q', '1', delay => '1 hour')").await;
    db.run("SELECT queen.push('q', '2', deliver_at => now() + interval '1 hour')").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.timers").await, "2");
    assert_eq!(db.rows(&format!("SELECT queen.cancel_timer('q', '{id}')")).await, "t");
    assert_eq!(db.rows("SELECT count(*) FROM queen.timers").await, "1");
}

#[queen_tests::on_both_engines]
async fn messages_of_a_partition_are_stored_in_the_order_of_their_times() {
    let db = Db::new().await;
    db.run("SELECT queen.push('q', '1', transaction_id => 'late', delay => '2 hours')").await;
    // Messages with the same time keep the order of their pushes.
    db.run("SELECT queen.push('q', '1', transaction_id => n::text, deliver_at => t) FROM (SELECT now() + interval '1 hour' AS t) at, generate_series(1, 1500) n").await;
    db.make_timers_due().await;
    assert_eq!(db.run_timers().await, "0");
    let expected: Vec<String> = (1..=1500).map(|n| n.to_string()).chain(["late".to_owned()]).collect();
    assert_eq!(db.stored_ids("q").await, expected.join(" "));
}

#[queen_tests::on_both_engines]
async fn a_scheduled_duplicate_is_dropped_and_counted() {
    let db = Db::new().await;
    db.run("SELECT queen.push('q', '1', transaction_id => 't', delay => '0')").await;
    db.push("q", "t").await;
    assert_eq!(db.run_timers().await, "0");
    assert_eq!(db.stored_ids("q").await, "t");
    assert_eq!(db.rows("SELECT duplicates_dropped FROM queen.queues").await, "1");
}

/// Regression: a timer of the HTTP API created a parallel queue, although its clients expect their messages in order.
#[tokio::test]
async fn a_scheduled_message_creates_its_queue_with_the_defaults_of_the_api_that_scheduled_it() {
    let db = Db::new().await;
    let timers =
        r#"[{"op": "schedule", "queue": "NAME", "timerKey": "k", "delayMs": 0, "txn": "t", "payload": "MQ=="}]"#;
    for (function, arguments, defaults) in [
        ("push", "'NAME', '1', delay => '0'".to_owned(), "exponential|default"),
        ("transaction", format!(r#"'{{"timers": {timers}}}'"#), "exponential|default"),
        ("transaction_json", format!(r#"'{{"timers": {timers}}}'"#), "none|none"),
        ("timers_json", quote(timers), "none|none"),
    ] {
        db.run(&format!("SELECT queen.{function}({})", arguments.replace("NAME", function))).await;
        db.run_all_timers().await;
        let options = "SELECT options ->> 'retryBackoff', options ->> 'parallel' FROM queen.queues";
        assert_eq!(db.rows(&format!("{options} WHERE queue = '{function}'")).await, defaults, "{function}");
    }
}

#[queen_tests::on_both_engines]
async fn dropping_a_queue_cancels_its_timers() {
    let db = Db::new().await;
    db.run("SELECT queen.push('q', '1', delay => '0'), queen.push('other', '1', delay => '0')").await;
    assert_eq!(db.rows("SELECT queen.drop_queue('q'), queen.drop_queue('q')").await, "t|f");
    assert_eq!(db.run_timers().await, "0");
    assert_eq!(db.rows("SELECT queue FROM queen.queues").await, "other");
}

#[queen_tests::on_both_engines]
async fn an_encrypted_queue_stores_no_plain_text_and_waits_for_its_key() {
    let db = Db::new().await;
    let key = "SET queen.encryption_keys = 'k:000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f'";
    db.run(key).await;
    db.run("SELECT queen.push('later', '\"secret\"', delay => '0')").await;
    db.configure("q", r#"{"encryptionEnabled": true}"#).await;
    // This queue is encrypted only after the push.
    db.configure("later", r#"{"encryptionEnabled": true}"#).await;
    db.run("SELECT queen.push('q', '\"secret\"', delay => '0', timer_key => 'k')").await;
    assert_eq!(db.rows("SELECT count(*) FROM queen.timer WHERE queue = 'q' AND payload LIKE '%secret%'").await, "0");
    assert_eq!(db.rows("SELECT payload, is_encrypted FROM queen.timer('q', 'k')").await, "\"secret\"|f");

    db.run("RESET queen.encryption_keys").await;
    assert_eq!(db.sqlstate("SELECT queen.push('q', '1', delay => '1 hour')").await, "QN009");
    assert_eq!(db.run_timers().await, "2", "without the key, both wait");
    assert_eq!(db.rows("SELECT count(*) FROM queen.timers WHERE last_error LIKE '%key%'").await, "2");

    db.run(key).await;
    db.run_all_timers().await;
    assert_eq!(
        db.rows("SELECT queue, payload FROM queen.messages() ORDER BY 1").await,
        "later|\"secret\"\nq|\"secret\""
    );
    assert_eq!(
        db.rows("SELECT count(*) FROM queen.segment WHERE position('secret' IN encode(data, 'escape')) > 0").await,
        "0"
    );
}

#[queen_tests::on_both_engines]
async fn invalid_schedules_are_refused() {
    let db = Db::new().await;
    for (arguments, state) in [
        ("delay => '1 hour', deliver_at => now()", "22023"),
        ("timer_key => 'k'", "22023"),
        ("delay => '0', timer_key => ''", "QN001"),
        ("delay => '0', timer_key => repeat('x', 513)", "QN001"),
        ("delay => '3654 days'", "QN030"),
        ("deliver_at => 'infinity'", "QN030"),
        ("delay => '0', partition => ' '", "QN001"),
        ("delay => '0', headers => '1'", "QN002"),
    ] {
        assert_eq!(db.sqlstate(&format!("SELECT queen.push('q', '1', {arguments})")).await, state, "{arguments}");
    }
    db.run("SELECT queen.push('q', '1', delay => '10 years')").await;
    db.run("SET queen.timer_horizon_days = 90").await;
    assert_eq!(db.sqlstate("SELECT queen.push('q', '1', delay => '91 days')").await, "QN030");
    db.run("SET queen.timer_horizon_days = 400; SELECT queen.push('q', '1', delay => '1 year')").await;
    assert_eq!(db.sqlstate("BEGIN; CALL queen.run_timers()").await, "25001");
}

#[queen_tests::on_both_engines]
async fn no_message_is_stored_while_fire_timers_is_off() {
    let db = Db::new().await;
    db.run("SELECT queen.push('q', '1', deliver_at => '-infinity'); SET queen.fire_timers = off").await;
    assert_eq!(db.run_timers().await, "1");
    db.run("SET queen.fire_timers = on").await;
    assert_eq!(db.run_timers().await, "0");
    assert_eq!(db.rows("SELECT messages FROM queen.queues").await, "1");
}

#[queen_tests::on_both_engines]
async fn tenants_have_their_own_timers_and_share_each_batch() {
    const OTHER: &str = "SET queen.tenant = '00000000-0000-0000-0000-0000000000b2'";
    let db = Db::new().await;
    db.run("SELECT queen.push('q', '1', delay => '0') FROM generate_series(1, 3000)").await;
    db.run("SELECT queen.push('q', '1', delay => '1 hour', timer_key => 'k')").await;
    let other = db.session().await;
    other.run(OTHER).await;
    assert_eq!(other.rows("SELECT queen.cancel_timer('q', 'k'), (queen.timer('q', 'k')).message_id").await, "f|~");
    other.run("SELECT queen.push('q', '2', delay => '0', timer_key => 'k')").await;
    // A call that may take no time stores one batch.
    db.run("CALL queen.run_timers(0, all_tenants => true)").await;
    assert_eq!(other.rows("SELECT payload FROM queen.messages('q')").await, "2");
    assert_ne!(db.rows("SELECT count(*) FROM queen.timers").await, "1");
    assert_eq!(db.run_timers().await, "1");
    assert_eq!(db.rows("SELECT messages FROM queen.queues").await, "3000");
}

#[queen_tests::on_both_engines]
async fn waiting_consumers_store_due_messages_if_no_background_worker_runs() {
    let db = Db::new().await;
    db.configure("q", "{}").await;
    db.run("SELECT queen.seek('q', 'g', to_end => true)").await;
    db.run("SELECT queen.push('q', '1', transaction_id => 't', delay => '300 ms')").await;
    assert_eq!(db.rows("CALL queen.wait('q', 'g', 60000)").await, "t");
    assert_eq!(db.pop("'q', 'g'").await.ids, "t");
}

#[queen_tests::on_both_engines]
async fn a_transaction_schedules_and_cancels_only_as_a_whole() {
    let db = Db::new().await;
    let schedule =
        r#"{"op": "schedule", "queue": "q", "timerKey": "new", "delayMs": 60000, "txn": "t", "payload": "MQ=="}"#;
    let cancel = r#"{"op": "cancel", "queue": "q", "timerKey": "old"}"#;
    let ack = r#"{"type": "ack", "transactionId": "x", "partitionId": "00000000-0000-7000-8000-000000000000", "leaseId": "x"}"#;
    db.run("SELECT queen.push('q', '1', delay => '1 hour', timer_key => 'old')").await;
    let call = |operations: &str| {
        let request = format!(r#"{{"operations": [{operations}], "timers": [{schedule}, {cancel}]}}"#);
        format!(
            "SELECT r ->> 'success', r ->> 'reason', r #>> '{{results,1,status}}', r #>> '{{results,1,opIndex}}' FROM queen.transaction({}) r",
            quote(&request)
        )
    };
    let keys = "SELECT string_agg(timer_key, ' ' ORDER BY timer_key) FROM queen.timers";
    assert_eq!(db.rows(&call(ack)).await, "false|ack_rejected|~|~");
    assert_eq!(db.rows(keys).await, "old");
    assert_eq!(db.rows(&call("")).await, "true|~|cancelled|1");
    assert_eq!(db.rows(keys).await, "new");
    assert_eq!(db.rows("SELECT payload, transaction_id FROM queen.timer('q', 'new')").await, "1|t");
}
