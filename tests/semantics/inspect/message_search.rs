//! Finding messages without consuming them: pages of `messages`, search_messages, find_messages and tail_messages.

use crate::support::Db;

/// The messages at the addresses that a function returns, newest first.
fn at(call: &str) -> String {
    format!(
        "SELECT coalesce(string_agg(m.transaction_id, ' ' ORDER BY m.page_cursor COLLATE \"C\" DESC), '')
           FROM {call} f, queen.messages_at(f.partition_ids, f.offsets) m"
    )
}

/// Pushes 12 messages to 3 partitions. All messages of a push have the same time.
async fn db_with_batches() -> Db {
    let db = Db::new().await;
    for push in 0..2 {
        let items: Vec<String> = (0..6)
            .map(|n| {
                let id = push * 6 + n;
                format!(
                    r#"{{"queue": "q", "partition": "p{}", "transactionId": "m{id}", "payload": {{"n": {id}}}}}"#,
                    n % 3
                )
            })
            .collect();
        db.run(&format!("SELECT queen.push_batch('[{}]')", items.join(","))).await;
    }
    db
}

#[queen_tests::on_both_engines]
async fn pages_of_messages_contain_each_message_once_although_many_have_the_same_time() {
    let db = db_with_batches().await;
    let all = db.rows("SELECT string_agg(transaction_id, ' ') FROM queen.messages('q')").await;
    for size in [1, 5] {
        let (mut pages, mut after) = (Vec::new(), "NULL".to_owned());
        loop {
            let page = format!("queen.messages('q', max_rows => {size}, after => {after})");
            let ids = db.rows(&format!("SELECT transaction_id FROM {page}")).await;
            if ids.is_empty() {
                break;
            }
            pages.extend(ids.lines().map(str::to_owned));
            after = format!("'{}'", db.rows(&format!("SELECT min(page_cursor COLLATE \"C\") FROM {page}")).await);
        }
        assert_eq!(pages.join(" "), all, "pages of {size}");
    }
    for bad in ["", "1", "1-2-x", "1-2-3-4"] {
        assert_eq!(db.sqlstate(&format!("SELECT * FROM queen.messages(after => '{bad}')")).await, "22023", "{bad}");
    }
}

#[queen_tests::on_both_engines]
async fn a_search_continues_where_it_has_stopped() {
    let db = db_with_batches().await;
    let even = "'$.n ? (@ % 2 == 0)', 'q'";
    let (mut found, mut searched, mut after) = (Vec::new(), 0, "NULL".to_owned());
    // The search stops after one match, or after the first message, because there is no time.
    for limits in ["max_rows => 1", "max_ms => 0"].iter().cycle() {
        let call = format!("queen.search_messages({even}, after => {after}, {limits})");
        found.extend(db.rows(&at(&call)).await.split_whitespace().map(str::to_owned));
        let row = db.rows(&format!("SELECT searched, back IS NOT NULL, next FROM {call}")).await;
        let columns: Vec<&str> = row.split('|').collect();
        searched += columns[0].parse::<i32>().unwrap();
        if columns[2] == "~" {
            break;
        }
        assert_eq!(columns[1], "t");
        after = format!("'{}'", columns[2]);
    }
    found.sort();
    assert_eq!((found.join(" ").as_str(), searched), ("m0 m10 m2 m4 m6 m8", 12));

    for (arguments, wanted) in [
        ("'$.n == 7', partition => 'p1'", "m7"),
        ("'$.n == 7', partition => 'p2'", ""),
        ("'$.n == 7', 'other'", ""),
        ("'$.n == 7', status => 'completed'", ""),
        ("'$.missing'", ""),
        // A result that is false does not match, but the object that contains it does.
        ("'$.n > 100'", ""),
        ("'$ ? (@.n > 10)'", "m11"),
        ("'$.n > 10', max_rows => 0", ""),
    ] {
        assert_eq!(db.rows(&at(&format!("queen.search_messages({arguments})"))).await, wanted, "{arguments}");
    }
    assert_eq!(db.sqlstate("SELECT queen.search_messages('$.n ==')").await, "42601");
}

#[queen_tests::on_both_engines]
async fn places_that_no_answer_has_returned_do_no_harm() {
    let db = db_with_batches().await;
    let newest = db.rows("SELECT max(page_cursor COLLATE \"C\") FROM queen.messages('q')").await;
    let (segment, _) = newest.rsplit_once('-').unwrap();
    for after in [&format!("{segment}-7fffffffffffffff"), "7fffffffffffffff-0-0"] {
        let count = format!("SELECT count(*) FROM queen.messages('q', after => '{after}')");
        assert_eq!(db.rows(&count).await, "12", "{after}");
    }
    let tail = "SELECT cardinality(offsets) FROM queen.tail_messages('q', after => '-8000000000000000.3.3')";
    assert_eq!(db.rows(tail).await, "12");
}

#[queen_tests::on_both_engines]
async fn messages_are_found_by_transaction_id_and_message_id_in_all_partitions() {
    let db = db_with_batches().await;
    db.push_to("r", "p0", "m3").await;
    db.run("SELECT queen.push('r', '1')").await;
    let ids = "SELECT message_id FROM queen.messages('q', status => 'pending') WHERE transaction_id = 'm5'";
    let (of_m5, generated) =
        (db.rows(ids).await, db.rows("SELECT message_id FROM queen.messages('r', max_rows => 1)").await);
    for (arguments, wanted) in [
        ("'m3'", "m3 m3".to_owned()),
        ("'m3', 'r'", "m3".to_owned()),
        ("'m3', 'other'", String::new()),
        (&format!("'{of_m5}'"), "m5".to_owned()),
        (&format!("'{generated}'"), generated.clone()),
        ("'unknown'", String::new()),
    ] {
        assert_eq!(db.rows(&at(&format!("queen.find_messages({arguments})"))).await, wanted, "{arguments}");
    }
    // With a limit, the newest messages are found, here the one of the queue r.
    let newest = "SELECT partition_ids = (SELECT partition_ids FROM queen.find_messages('m3', 'r')) \
                  FROM queen.find_messages('m3', max_rows => 1)";
    assert_eq!(db.rows(newest).await, "t");
    assert_eq!(db.rows("SELECT complete FROM queen.find_messages('m3')").await, "t");
    assert_eq!(db.rows("SELECT complete FROM queen.find_messages('m3', max_ms => 0)").await, "f");
}

/// Regression: a message with a transaction id was not found if it was stored more than 10 seconds after its push.
#[queen_tests::on_both_engines]
async fn messages_of_slow_transactions_are_found_by_message_id() {
    let db = Db::new().await;
    db.run("BEGIN").await;
    let id = db.rows("SELECT message_id FROM queen.push('q', '1', transaction_id => 'late')").await;
    db.run("SELECT pg_sleep(0.05); COMMIT").await;
    // Change the time of the commit, so that the test does not have to wait.
    db.age("q", -60).await;
    assert_eq!(db.rows(&at(&format!("queen.find_messages('{id}')"))).await, "late");
}

/// Runs once, because its many subtransactions would delay the tail of a second run.
#[tokio::test]
async fn a_tail_returns_each_message_once_even_if_its_transaction_commits_late() {
    let db = Db::new().await;
    db.push("q", "a b c").await;
    let tail = async |after: &str, limit: u32| {
        let next = db.rows(&format!("SELECT queen.tail_messages('q', after => {after}, max_rows => {limit})")).await;
        // Read the row only once, because each call sees other transactions.
        let call = format!("(SELECT (r).* FROM (SELECT '{}'::record_of_tail AS r) one)", next.replace('\'', "''"));
        let row = db.rows(&format!("SELECT next, skipped FROM {call} f")).await;
        let (next, skipped) = row.split_once('|').unwrap();
        (db.rows(&at(&call)).await, format!("'{next}'"), skipped.to_owned())
    };
    db.run("CREATE TYPE record_of_tail AS (partition_ids uuid[], offsets bigint[], skipped bigint, next text)").await;
    let (first, next, _) = tail("NULL", 2).await;
    assert_eq!(first, "c b", "the first call returns the newest messages");

    // These transactions store their messages now, and commit after the messages of others were returned.
    let (late, nested) = (db.session().await, db.session().await);
    let push = |id: &str| {
        format!(
            r#"SELECT queen.push_batch('[{{"queue": "q", "partition": "{id}", "transactionId": "{id}", "payload": 1}}]')"#
        )
    };
    late.run(&format!("BEGIN; {}", push("late"))).await;
    nested.run(&format!("BEGIN; SAVEPOINT s; {}; RELEASE s", push("nested"))).await;
    db.push("q", "d").await;
    let (new, next, _) = tail(&next, 100).await;
    assert_eq!(new, "d");
    assert_eq!(tail(&next, 100).await.0, "");
    late.run("COMMIT").await;
    let (new, next, _) = tail(&next, 100).await;
    assert_eq!(new, "late");
    nested.run("COMMIT").await;
    let (new, next, _) = tail(&next, 100).await;
    assert_eq!(new, "nested");

    // PostgreSQL lists only 64 subtransactions of a transaction, so the tail waits until the transaction has ended.
    let many = db.session().await;
    let savepoints: String = (0..80).map(|n| format!("SAVEPOINT s{n}; CREATE TEMP TABLE t{n} (); ")).collect();
    many.run(&format!("BEGIN; {savepoints} {}", push("many"))).await;
    db.push("q", "after").await;
    let (new, next, _) = tail(&next, 100).await;
    assert_eq!(new, "");
    many.run("COMMIT").await;
    let (new, next, _) = tail(&next, 100).await;
    assert_eq!(new, "after many");

    db.push("q", "e f g").await;
    let (new, next, skipped) = tail(&next, 2).await;
    assert_eq!((new.as_str(), skipped.as_str()), ("g f", "1"));
    assert_eq!(tail(&next, 2).await.0, "");
    assert_eq!(db.rows("SELECT count(*) FROM queen.consumer_groups").await, "0", "reading subscribes no group");
    assert_eq!(db.sqlstate("SELECT queen.tail_messages('other')").await, "QN013");
    assert_eq!(db.sqlstate("SELECT queen.tail_messages('q', after => 'x')").await, "22023");
}

#[queen_tests::on_both_engines]
async fn redacted_messages_hide_what_dead_letters_hide() {
    let db = Db::new().await;
    db.run(
        r#"SELECT queen.push('q', '{"order": 9, "card": "4111"}', headers => '{"authorization": "s3cret", "a": 1}')"#,
    )
    .await;
    let read = "SELECT payload_text, headers, is_redacted, payload_bytes FROM queen.messages('q', redacted => true)";
    let whole = r#"{"card": "4111", "order": 9}|{"a": 1, "authorization": "s3cret"}|f|28"#;
    assert_eq!(db.rows(read).await, whole, "the queue keeps the payloads of dead letters");
    db.configure("q", r#"{"deadLetterPayload": "redact", "redactionAllow": ["$.order"]}"#).await;
    let hidden = r#"{"card":"[REDACTED]","order":9}|{"a": 1, "authorization": "[REDACTED]"}|t|31"#;
    assert_eq!(db.rows(read).await, hidden);
    assert_eq!(db.rows(&read.replace(", redacted => true", "")).await, whole);
    // A search must not reveal the hidden values either.
    for (condition, redacted, wanted) in
        [("$.card == \"4111\"", "false", "1"), ("$.card == \"4111\"", "true", "0"), ("$.order == 9", "true", "1")]
    {
        let search =
            format!("SELECT cardinality(offsets) FROM queen.search_messages('{condition}', redacted => {redacted})");
        assert_eq!(db.rows(&search).await, wanted, "{condition} {redacted}");
    }
    db.run("SELECT queen.push('q', to_jsonb(repeat('ä', 1000)))").await;
    let cut = "SELECT payload_text, payload_bytes FROM queen.messages('q', max_rows => 1, payload_chars => 3, jsonb_payload => false)";
    assert_eq!(db.rows(cut).await, "\"ää|2002");
}

/// Regression: the column `payload` had another value, for example 12 for the payload 12345.
#[queen_tests::on_both_engines]
async fn a_cut_payload_is_returned_only_as_text() {
    let db = Db::new().await;
    db.run("SELECT queen.push('q', '12345')").await;
    for (payload_chars, wanted) in [("2", "~|12|5"), ("5", "12345|12345|5"), ("NULL", "12345|12345|5")] {
        let columns = "SELECT payload, payload_text, payload_bytes";
        let read = format!("{columns} FROM queen.messages('q', payload_chars => {payload_chars})");
        assert_eq!(db.rows(&read).await, wanted, "{payload_chars}");
    }
}
