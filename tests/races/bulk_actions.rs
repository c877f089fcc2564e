//! `cancel_jobs`, `fail_jobs` and `run_jobs_now` beside open transactions and workers.

use crate::one_queue::*;
use queen_tests::session::Session;
use serde_json::json;

fn act(function: &str, keys: &str) -> String {
    format!(r#"SELECT concat(r -> 'changed', ' ', r -> 'left') FROM queen.{function}('{{"queue": "q"{keys}}}') r"#)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bulk_cancel_leaves_the_jobs_of_open_transactions_without_waiting() {
    let [session, open, observer] = sessions().await;
    let cancel_all = act("cancel_jobs", "");
    for work in ["pop", "ack", "cancel", "timer"] {
        create(&session, json!({"parallel": "all"})).await;
        push(&session, "a b").await;
        session.run("SELECT queen.push('q', '1', delay => '1 day', timer_key => 'k')").await;
        let statement = match work {
            "pop" => "SELECT queen.pop('q', 'g', batch => 1)".to_owned(),
            "ack" => ack(&pop(&session, "batch => 1").await[0], "completed"),
            "cancel" => cancel("a"),
            _ => "SELECT queen.cancel_timer('q', 'k')".to_owned(),
        };
        open.run(&format!("BEGIN; {statement}")).await;
        assert_eq!(without_waiting(&session, &observer, &cancel_all).await, r#"2 {"busy":1}"#, "{work}");
        open.run("ROLLBACK").await;
        assert_eq!(session.one(&cancel_all).await, "1 {}", "{work}");
        assert_eq!(drain(&session).await, "", "{work}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bulk_cancel_that_rolls_back_loses_nothing() {
    let [session, open] = sessions().await;
    create(&session, json!({"parallel": "all"})).await;
    push(&session, "a b").await;
    assert_eq!(open.one(&format!("BEGIN; {}", act("cancel_jobs", ""))).await, "2 {}");
    push(&session, "c").await;
    assert_eq!(ids(&pop(&session, "auto_ack => true").await), "c");
    open.run("ROLLBACK").await;
    assert_eq!(drain(&session).await, "a b");
}

#[tokio::test(flavor = "multi_thread")]
async fn running_jobs_now_leaves_a_locked_pause_without_waiting() {
    let [session, open, observer] = sessions().await;
    let run_all = act("run_jobs_now", "");
    for engine in ENGINES {
        create(&session, json!({"parallel": engine})).await;
        push(&session, "a").await;
        succeed(&session, &nack(&pop(&session, "").await[0], Some("1 hour"))).await;
        assert_eq!(open.one(&format!("BEGIN; {run_all}")).await, "1 {}");
        assert_eq!(without_waiting(&session, &observer, &run_all).await, r#"0 {"busy":1}"#);
        open.run("COMMIT").await;
        assert_eq!(ids(&wait_and_pop(&session, "").await), "a");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn beside_workers_each_job_is_either_cancelled_or_completed() {
    let [operator, one, two] = sessions().await;
    create(&operator, json!({"parallel": "all", "leaseTime": 3600})).await;
    operator
        .run(
            "CREATE TABLE done (id text PRIMARY KEY, job text);
             SELECT queen.push('q', jsonb_build_object('job_type', (n % 10)::text), (n % 3)::text) FROM generate_series(1, 2000) n",
        )
        .await;
    let work = async |worker: &Session| {
        loop {
            worker.run("CREATE TEMP TABLE got AS SELECT * FROM queen.pop('q', 'g', batch => 30)").await;
            worker
                .run(
                    "INSERT INTO done SELECT g.transaction_id, g.payload ->> 'job_type'
                       FROM got g, queen.ack(g.partition_id, g.transaction_id, consumer_group => 'g', lease_id => g.lease_id) a
                      WHERE a.success AND NOT a.noop; DROP TABLE got",
                )
                .await;
            if worker.one("SELECT queen.list_jobs('{}', max_rows => 1, max_ms => 600000) -> 'jobs'").await == "[]" {
                return;
            }
        }
    };
    let cancel_half = async {
        for job in 0..5 {
            operator.run(&act("cancel_jobs", &format!(r#", "job": "{job}""#))).await;
        }
    };
    tokio::join!(cancel_half, work(&one), work(&two));
    let ended =
        "SELECT (SELECT count(*) FROM done) + coalesce(sum((detail -> 'changed')::int), 0) FROM queen.dlq_event";
    assert_eq!(operator.one(ended).await, "2000");
    assert_eq!(operator.one("SELECT count(*) FROM done WHERE job >= '5'").await, "1000");
}

const UNFINISHED: &str = r#", "state": ["retrying", "waiting"]"#;

#[tokio::test(flavor = "multi_thread")]
async fn giving_up_and_an_open_pop_or_ack_never_take_the_same_job() {
    let [session, open, observer] = sessions().await;
    let give_up = act("fail_jobs", UNFINISHED);
    for engine in ENGINES {
        create(&session, json!({"parallel": engine})).await;
        push(&session, "a").await;
        open.run("BEGIN; SELECT queen.pop('q', 'g')").await;
        assert_eq!(without_waiting(&session, &observer, &give_up).await, r#"0 {"busy":1}"#);
        open.run("ROLLBACK").await;
        assert_eq!(open.one(&format!("BEGIN; {give_up}")).await, "1 {}");
        assert_eq!(without_waiting(&session, &observer, &give_up).await, r#"0 {"busy":1}"#);
        assert_eq!(ids(&pop(&session, "").await), "");
        open.run("ROLLBACK").await;
        open.run(&format!("BEGIN; {}", nack(&pop(&session, "").await[0], Some("1 hour")))).await;
        assert_eq!(without_waiting(&session, &observer, &give_up).await, "0 {}");
        open.run("COMMIT").await;
        assert_eq!(open.one(&format!("BEGIN; {give_up}")).await, "1 {}");
        push(&session, "b").await;
        open.run("COMMIT").await;
        assert_eq!(drain(&session).await, "b");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn giving_up_beside_the_closing_of_an_earlier_dead_letter_keeps_the_order() {
    let [session, open, observer] = sessions().await;
    let give_up = |last: i64| act("fail_jobs", &format!(r#"{UNFINISHED}, "partition": "k", "upToOffset": {last}"#));
    let replay = "SELECT count(queen.dlq_move_v1(id)) FROM queen.dlq('q')".to_owned();
    let next = "SELECT coalesce(max(payload_text), '-') FROM queen.pop('q', 'g', auto_ack => true)";
    for [first, second] in [[&replay, &give_up(2)], [&give_up(2), &replay]] {
        create(&session, json!({"parallel": "none"})).await;
        session.run(r#"SELECT queen.configure_group('q', 'g', '{"blockOnDeadLetter": true}')"#).await;
        session.run("SELECT queen.push_many('q', '{0,1,2,3}', 'k')").await;
        assert_eq!(session.one(&give_up(1)).await, "2 {}");
        // The second call turns the reservation of 1 into the block, while the replay closes its dead letter.
        session.run("SELECT queen.dlq_discard(ARRAY[dlq_id], 'test', 'why') FROM queen.blocked_keys").await;
        open.run(&format!("BEGIN; {first}")).await;
        without_waiting(&session, &observer, second).await;
        assert_eq!(session.one(next).await, "-");
        open.run("COMMIT").await;
        assert_eq!([session.one(next).await, session.one(next).await], ["1", "-"]);
        session.run(&replay).await;
        assert_eq!([session.one(next).await, session.one(next).await], ["2", "3"]);
    }
}
