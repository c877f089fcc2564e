//! A push with a `timer_key` writes its timer at the commit.

use queen_tests::session::{Session, sqlstate};
use queen_tests::shared_cluster;

/// The levels at which a debounce never fails.
const LEVELS: [&str; 2] = ["READ COMMITTED", "REPEATABLE READ"];
const TIMERS: &str = "SELECT string_agg(timer_key || '=' || payload, ' ' ORDER BY tenant, timer_key) FROM queen.timer";

async fn sessions<const N: usize>() -> [Session; N] {
    let (cluster, mut sessions) = (shared_cluster(), Vec::new());
    let database = cluster.fresh_database().await;
    for _ in 0..N {
        sessions.push(Session::open(cluster, &database).await);
    }
    std::array::from_fn(|_| sessions.remove(0))
}

fn push(key: &str, payload: i32) -> String {
    format!("queen.push('q', '{payload}', delay => '1 h', timer_key => '{key}')")
}

/// The call that the libraries make for a delayed job with `unique`.
fn enqueue(key: &str, job: &str) -> String {
    format!(
        r#"queen.push_items('[{{"queue": "q", "payload": {{"job_type": "{job}", "payload": 1}}, "delaySeconds": 3600,
           "timerKey": "{key}", "transactionId": "{key}", "uniqueUntil": "settled", "checkJobType": true}}]')"#
    )
}

/// Returns the message id.
async fn debounce(session: &Session, key: &str, payload: i32) -> String {
    session.one(&format!("SELECT message_id FROM {}", push(key, payload))).await
}

async fn status(session: &Session, call: &str) -> String {
    session.one(&format!("SELECT status FROM {call}")).await
}

async fn has_written(session: &Session) -> bool {
    session.one("SELECT pg_current_xact_id_if_assigned() IS NOT NULL").await == "t"
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_commit_wins_and_all_ids_lead_to_its_job() {
    let [a, b] = sessions().await;
    for level in LEVELS {
        a.run("SELECT queen.drop_queue('q')").await;
        let mut ids = vec![debounce(&a, "old", 0).await];
        for session in [&a, &b] {
            session.run(&format!("BEGIN ISOLATION LEVEL {level}")).await;
        }
        ids.extend([debounce(&a, "old", 1).await, debounce(&a, "old", 2).await]);
        assert_eq!(status(&b, &push("new", 3)).await, "scheduled");
        assert_eq!(status(&a, &push("new", 4)).await, "scheduled");
        assert_eq!(status(&a, &push("new", 5)).await, "rescheduled");
        ids.push(debounce(&b, "old", 6).await);
        assert!(!has_written(&a).await && !has_written(&b).await);
        b.run("COMMIT").await;
        a.run("COMMIT AND CHAIN").await;
        assert_eq!(a.one("SHOW transaction_isolation; COMMIT").await, level.to_lowercase());
        assert_eq!(b.one(TIMERS).await, "new=5 old=2", "{level}");
        for id in &ids {
            assert_eq!(b.one(&format!("SELECT queen.job('q', '{id}') ->> 'messageId'")).await, ids[2]);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_skew_of_the_application_still_fails() {
    let [a, b] = sessions().await;
    a.run("CREATE TABLE booking (n bigint)").await;
    for (session, payload) in [(&a, 1), (&b, 2)] {
        session.run("BEGIN ISOLATION LEVEL SERIALIZABLE; INSERT INTO booking SELECT count(*) FROM booking").await;
        debounce(session, "k", payload).await;
    }
    a.run("COMMIT").await;
    assert_eq!(sqlstate(&b.try_rows("COMMIT").await.unwrap_err()), "40001");
    assert_eq!(b.one(TIMERS).await, "k=1");
}

#[tokio::test(flavor = "multi_thread")]
async fn timers_json_locks_the_timer_at_once() {
    let [a, b, observer] = sessions().await;
    let json = r#"queen.timers_json('[{"op": "schedule", "queue": "q", "timerKey": "k", "delayMs": 9000, "txn": "t", "payload": "MQ=="}]')"#;
    let after_push = format!("{}, {json}", push("k", 0));
    for call in [json, &after_push] {
        assert_eq!(a.one(&format!("BEGIN; SELECT {call}; {TIMERS}")).await, "k=1");
        let (second, waits) = b.start_and_watch(&observer, &format!("SELECT {}", push("k", 2))).await;
        assert!(waits);
        a.run("COMMIT").await;
        second.result().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn eight_clients_that_debounce_and_update_a_row_all_commit() {
    let clients: [Session; 8] = sessions().await;
    let first = &clients[0];
    first.run("CREATE TABLE product AS SELECT id, 0 AS edits FROM generate_series(0, 4) id").await;
    for level in LEVELS {
        for round in 0..10 {
            let start = |(client, session): (usize, &Session)| {
                let n = round * 8 + client;
                let [x, y, z] = [n, n ^ 1, n * 7].map(|key| enqueue(&(key % 50).to_string(), "reindex"));
                // At the other level, PostgreSQL itself fails one of two updates.
                let write = if level == "READ COMMITTED" {
                    format!("UPDATE product SET edits = edits + 1 WHERE id = {}", n % 5)
                } else {
                    "INSERT INTO product VALUES (5, 1)".to_owned()
                };
                session.start(&format!(
                    "BEGIN ISOLATION LEVEL {level}; SELECT {x}, pg_sleep(0.002); {write}; SELECT {y}, {z}, queen.push('log', '1'); COMMIT"
                ))
            };
            let calls: Vec<_> = clients.iter().enumerate().map(start).collect();
            for call in calls {
                call.result().await;
            }
        }
    }
    assert_eq!(first.number("SELECT sum(edits) FROM product").await, 160);
    first.run(r#"SELECT queen.run_jobs_now('{"queue": "q"}')"#).await;
    first.run("CALL queen.run_timers(60000)").await;
    let mut jobs: Vec<usize> = first.stored_ids("q").await["Default"].iter().map(|key| key.parse().unwrap()).collect();
    jobs.sort_unstable();
    assert_eq!(jobs, Vec::from_iter(0..50));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_takes_its_keys_in_order_and_waits_for_a_prepared_transaction() {
    let [a, b, observer] = sessions().await;
    for (level, verb) in [(LEVELS[0], "ROLLBACK"), (LEVELS[0], "COMMIT"), (LEVELS[1], "COMMIT")] {
        let begin = format!("BEGIN ISOLATION LEVEL {level}");
        a.run(&format!("{begin}; SELECT {}, {}; PREPARE TRANSACTION 'debounce'", push("a", 1), push("c", 1))).await;
        b.run(&format!("{begin}; SELECT {}, {}", push("b", 2), push("a", 2))).await;
        let (commit, waits) = b.start_and_watch(&observer, "COMMIT").await;
        assert!(waits);
        debounce(&a, "b", 3).await;
        a.run(&format!("{verb} PREPARED 'debounce'")).await;
        commit.result().await;
        assert_eq!(a.one(TIMERS).await, if verb == "COMMIT" { "a=2 b=2 c=1" } else { "a=2 b=2" });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_locks_a_partition_takes_the_timers_first() {
    let [a, b, observer] = sessions().await;
    a.run(&format!("BEGIN; SELECT {}", push("k", 1))).await;
    a.append("q", "p", &["first"]).await;
    let (second, _) =
        b.start_and_watch(&observer, &format!("SELECT {}, queen.push('q', '1', 'p')", push("k", 2))).await;
    a.run("COMMIT").await;
    second.result().await;
    assert_eq!(a.one(TIMERS).await, "k=2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_savepoint_undoes_later_pushes_and_early_writes() {
    let [a] = sessions().await;
    let [one, two, three, four] = [push("a", 1), push("a", 2), push("b", 3), push("c", 4)];
    a.run(&format!("BEGIN; SELECT {}; ROLLBACK", push("never", 0))).await;
    a.run(&format!(
        "BEGIN; SELECT {one}; SAVEPOINT s; SAVEPOINT t; SELECT {two}, {three}; RELEASE t; ROLLBACK TO s;
         SELECT queen.cancel_timer('q', 'a'); ROLLBACK TO s; SELECT {four}; SAVEPOINT t; SELECT queen.flush(); ROLLBACK TO t"
    ))
    .await;
    assert_eq!(status(&a, &three).await, "scheduled");
    assert_eq!(a.one(&format!("ROLLBACK TO t; COMMIT; {TIMERS}")).await, "a=1 c=4");
}

#[tokio::test(flavor = "multi_thread")]
async fn other_calls_of_the_transaction_have_the_same_results_as_after_a_flush() {
    let [a] = sessions().await;
    let without_lock = [
        "queen.job_state('q', :new)",
        "queen.job_state('q', :replaced)",
        "state FROM queen.job_result('q', :new)",
        "(payload, message_id = :new) FROM queen.timer('q', 'k')",
    ];
    let with_lock = [
        "queen.cancel_timer('q', 'k')",
        "queen.cancel('q', :new)",
        "queen.cancel('q', :replaced)",
        "queen.cancel('q', :stored)",
        "queen.run_now('q', :new)",
        "queen.run_now('q', :stored)",
        r#"queen.cancel_jobs('{"queue": "q"}')"#,
        r#"queen.run_jobs_now('{"queue": "q"}')"#,
        "queen.erase('q', 'Default', 'asked') IS NULL",
        "queen.drop_queue('q')",
        "queen.flush(); SELECT message_id = :new FROM queen.timers",
    ];
    for call in without_lock.iter().chain(&with_lock) {
        let mut results = Vec::new();
        for flushes in [true, false] {
            a.run("SELECT queen.configure('q')").await;
            let mut sql = call.replace(":stored", &format!("'{}'", debounce(&a, "k", 1).await));
            a.run("BEGIN").await;
            for (name, payload) in [(":replaced", 2), (":new", 3)] {
                sql = sql.replace(name, &format!("'{}'", debounce(&a, "k", payload).await));
                if flushes {
                    a.run("SELECT queen.flush()").await;
                }
            }
            let answer = a.one(&format!("SELECT {sql}")).await;
            assert_eq!(has_written(&a).await, flushes || with_lock.contains(call), "{call}");
            a.run("COMMIT").await;
            results.push((answer, a.rows("SELECT payload, due_at > now() FROM queen.timer").await));
        }
        assert_eq!(results[0], results[1], "{call}");
    }
    a.run(&format!("BEGIN; SELECT {}", push("k", 4))).await;
    a.run("SELECT queen.cancel_timer('q', 'other'), queen.cancel('q', gen_random_uuid())").await;
    assert_eq!(a.one(TIMERS).await, "k=3", "calls that find no timer write nothing");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_tells_of_another_job_type_in_an_encrypted_queue() {
    let [a] = sessions().await;
    a.run(&format!("SET queen.encryption_keys = 'k:{}'", "01".repeat(32))).await;
    a.run(r#"SELECT queen.configure('q', '{"encryptionEnabled": true}')"#).await;
    // This payload goes to the TOAST table.
    assert_eq!(
        status(&a, &enqueue("k", "mail").replace(": 1}", &format!(r#": "{}"}}"#, "x".repeat(20_000)))).await,
        "scheduled"
    );
    a.run("BEGIN").await;
    for (job, expected) in [("sms", "replaced_other_type"), ("sms", "rescheduled"), ("mail", "replaced_other_type")] {
        assert_eq!(status(&a, &enqueue("k", job)).await, expected);
    }
    a.run("COMMIT").await;
    assert_eq!(a.one("SELECT is_encrypted AND is_unique AND payload !~ 'job_type' FROM queen.timer").await, "t");
    assert_eq!(a.one("SELECT payload ->> 'job_type' FROM queen.timer('q', 'k')").await, "mail");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_new_timer_outlasts_whatever_happens_to_the_old_one_meanwhile() {
    let [a, b] = sessions().await;
    for level in LEVELS {
        for call in
            ["CALL queen.run_timers(60000)", "SELECT queen.drop_queue('q')", "SELECT queen.cancel_timer('q', 'k')"]
        {
            b.run("SELECT queen.push('q', '1', delay => '0', timer_key => 'k')").await;
            a.run(&format!("BEGIN ISOLATION LEVEL {level}")).await;
            assert_eq!(status(&a, &push("k", 2)).await, "rescheduled");
            b.run(call).await;
            assert_eq!(b.one(TIMERS).await, "", "{call}");
            a.run("COMMIT").await;
            assert_eq!(b.one(TIMERS).await, "k=2", "{level}: {call}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flow_waits_for_the_last_replacement_of_its_members() {
    let [a, b] = sessions().await;
    let flow = a.one("SELECT queen.open_flow('last', '{}')").await;
    let member = |n| format!("SELECT queen.push_to_flow('{flow}', 'q', '{n}', delay => '1 h', timer_key => 'k')");
    let counts = format!("SELECT (total, unfinished, cancelled) FROM queen.flow_state('{flow}')");
    assert_eq!(a.one(&format!("BEGIN; {}; {counts}", member(1))).await, "(1,1,0)");
    b.run(&member(2)).await;
    b.run("CALL queen.run_timers(60000)").await;
    a.run(&format!("{}; SELECT queen.seal_flow('{flow}'); COMMIT", member(3))).await;
    b.run("CALL queen.run_timers(60000)").await;
    assert_eq!([b.one(&counts).await, b.one(TIMERS).await], ["(3,3,0)", "k=3"]);
    a.run(&format!("{}; SELECT queen.cancel_flow('{flow}')", member(4))).await;
    assert_eq!(b.one(TIMERS).await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_role_and_the_tenant_of_the_call_count() {
    let [a] = sessions().await;
    a.run("CREATE ROLE debouncer IN ROLE queen_service; CREATE ROLE debounce_guest").await;
    let refused = a.try_rows(&format!("SET LOCAL ROLE debouncer; SELECT {}", push("k", 0))).await;
    assert_eq!(sqlstate(&refused.unwrap_err()), "42501");
    a.run("SELECT queen.grant('push', 'q', 'debouncer')").await;
    a.run("BEGIN; SET LOCAL ROLE debouncer").await;
    let id = debounce(&a, "k", 1).await;
    a.run("RESET ROLE; SET LOCAL queen.tenant = 'ffffffff-0000-4000-8000-000000000007'").await;
    assert_eq!(
        a.one(&format!("SELECT (queen.job_state('q', '{id}'), queen.cancel_timer('q', 'k'))")).await,
        "(unknown,f)"
    );
    assert_eq!(status(&a, &push("k", 2)).await, "scheduled");
    a.run("SET LOCAL ROLE debounce_guest; COMMIT").await;
    assert_eq!(a.one(TIMERS).await, "k=1 k=2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deferred_trigger_on_the_timers_can_debounce() {
    let [a] = sessions().await;
    a.run(&format!(
        "CREATE FUNCTION again() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM {}; RETURN NULL; END $$;
         CREATE CONSTRAINT TRIGGER again AFTER INSERT ON queen.timer INITIALLY DEFERRED
            FOR EACH ROW WHEN (new.timer_key = 'a') EXECUTE FUNCTION again()",
        push("b", 2)
    ))
    .await;
    debounce(&a, "a", 1).await;
    assert_eq!(a.one(TIMERS).await, "a=1 b=2");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_payloads_of_many_keys_do_not_stay_in_memory() {
    let [a] = sessions().await;
    let peak = "SELECT substring(pg_read_file('/proc/self/status') FROM 'VmHWM:[^0-9]*([0-9]+)')";
    let many = |letter: char, keys: i32| {
        format!(
            "SELECT count(queen.push('q', to_jsonb(n || repeat('{letter}', 30000)), delay => '1 h', timer_key => n::text))
               FROM generate_series(1, {keys}) n"
        )
    };
    a.run(&format!("BEGIN; {}; ROLLBACK", many('x', 200))).await;
    let before = a.number(peak).await;
    a.run(&format!("BEGIN; {}; SAVEPOINT s; {}; ROLLBACK TO s; COMMIT", many('y', 2000), many('z', 200))).await;
    let growth = a.number(peak).await - before;
    assert!(growth < 20_000, "{growth} kB for 60 MB of payloads");
    assert_eq!(a.number("SELECT count(*) FROM queen.timer WHERE payload LIKE '_' || timer_key || 'y%'").await, 2000);
}

#[tokio::test(flavor = "multi_thread")]
async fn serializable_transactions_conflict_through_timers_as_through_a_table() {
    let [a, b] = sessions().await;
    let begin = "BEGIN ISOLATION LEVEL SERIALIZABLE";
    a.run("CREATE TABLE booking (n bigint)").await;
    a.run(&format!("{begin}; SELECT count(*) FROM booking; SELECT {}", push("skew", 1))).await;
    b.run(&format!("{begin}; INSERT INTO booking SELECT count(*) FROM queen.timers; COMMIT")).await;
    assert_eq!(sqlstate(&a.try_rows("COMMIT").await.unwrap_err()), "40001");
    for (key, fails) in [("a", true), ("b", false)] {
        a.run(&format!("{begin}; SELECT {}", push(key, 1))).await;
        b.run(&format!("{begin}; SELECT {}; COMMIT", push("a", 2))).await;
        assert_eq!(a.try_rows("COMMIT").await.is_err_and(|error| sqlstate(&error) == "40001"), fails);
    }
    assert_eq!(a.one(TIMERS).await, "a=2 b=1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_can_become_read_only_after_a_debounce() {
    let [a] = sessions().await;
    a.run(&format!("BEGIN; SELECT {}; SET TRANSACTION READ ONLY", push("k", 1))).await;
    a.run("COMMIT AND CHAIN").await;
    assert_eq!(a.one(TIMERS).await, "k=1");
    assert_eq!(sqlstate(&a.try_rows(&format!("SELECT {}", push("k", 2))).await.unwrap_err()), "25006");
}

#[tokio::test(flavor = "multi_thread")]
async fn debounces_and_cancels_in_the_order_of_their_keys_do_not_deadlock() {
    let [a, b, observer] = sessions().await;
    for call in ["cancel_timer('q', 'b')", "cancel('q', ':id')", "run_now('q', ':id')"] {
        debounce(&a, "a", 0).await;
        let call = call.replace(":id", &debounce(&a, "b", 0).await);
        a.run(&format!("BEGIN; SELECT {}; SELECT queen.{call}", push("a", 1))).await;
        let other = format!("SELECT queen.cancel_timer('q', 'a'), {}", push("b", 2));
        let (second, _) = b.start_and_watch(&observer, &other).await;
        a.run("COMMIT").await;
        second.result().await;
        assert_eq!(a.one(TIMERS).await, "b=2", "{call}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_bulk_enqueue_of_the_libraries_writes_no_debounce_early() {
    let [a] = sessions().await;
    a.run(&format!("BEGIN; SELECT {}", enqueue("k", "mail"))).await;
    let items = [r#"{"queue": "q", "payload": 1}, {"queue": "q", "payload": 1, "delaySeconds": 3600}"#; 600].join(",");
    a.run(&format!("SELECT count(*) FROM queen.push_items('[{items}]')")).await;
    assert_eq!(a.number("SELECT count(*) FROM queen.timer WHERE timer_key = 'k'").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn many_debounces_of_a_key_write_its_row_twice_and_all_ids_lead_to_the_last() {
    let [session] = sessions().await;
    let pushes = "SELECT n, p.message_id FROM generate_series(1, 300) n,
                      queen.push('q', to_jsonb(n), delay => '1 h', timer_key => least(n % 100, 1)::text) p";
    session.run(&format!("CREATE TABLE pushed AS {pushes}; SELECT pg_stat_force_next_flush()")).await;
    assert_eq!(session.one(TIMERS).await, "0=300 1=299");
    let written = "SELECT n_tup_ins + n_tup_upd FROM pg_stat_all_tables WHERE relid = 'queen.timer'::regclass";
    assert_eq!(session.number(written).await, 4);
    session.run("SELECT queen.cancel('q', message_id) FROM pushed WHERE n = 300").await;
    debounce(&session, "1", 301).await;
    let states = "SELECT string_agg(state || ' ' || count, ', ' ORDER BY state)
                    FROM (SELECT state, count(*) FROM pushed, queen.job_result('q', pushed.message_id) GROUP BY 1) s";
    assert_eq!(session.one(states).await, "ended 3, scheduled 297");
}
