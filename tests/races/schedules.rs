//! Sessions that declare and run the same schedules at once.

use queen_tests::session::{BackgroundCall, Session, sqlstate};
use queen_tests::shared_cluster;

const MAKE_DUE: &str = "UPDATE queen.timer SET next_run_at = '2026-01-01Z', deliver_at = now(), due_at = now()";

const UPDATE_ACCOUNT: &str = "UPDATE account SET changes = changes + 1";

async fn sessions<const N: usize>() -> [Session; N] {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let mut sessions = Vec::new();
    for _ in 0..N {
        sessions.push(Session::open(cluster, &db).await);
    }
    sessions[0].run("CREATE TABLE account AS SELECT 0 AS changes").await;
    sessions.try_into().unwrap_or_else(|_| unreachable!())
}

async fn start_waiting(session: &Session, observer: &Session, sql: &str) -> BackgroundCall {
    let (call, waits) = session.start_and_watch(observer, sql).await;
    assert!(waits, "{sql}");
    call
}

fn declare(name: &str) -> String {
    format!("SELECT status FROM queen.schedule('q', '{name}', '0 0 29 2 *', '1', runs => 2)")
}

#[tokio::test(flavor = "multi_thread")]
async fn with_a_lock_for_each_schedule_an_open_change_blocks_only_that_schedule() {
    let [a, b, observer] = sessions().await;
    for session in [&a, &b] {
        session.run("SET queen.lock_each_schedule = on").await;
    }
    assert_eq!(a.one(&format!("BEGIN; {}", declare("one"))).await, "created");
    assert_eq!(b.one(&declare("two")).await, "created");
    assert_eq!(b.one("SELECT queen.unschedule('q', 'two')").await, "t");
    let (second, waits) = b.start_and_watch(&observer, &declare("one")).await;
    assert!(waits);
    a.run("COMMIT").await;
    assert_eq!(second.result().await, [[Some("unchanged".to_owned())]]);
    assert_eq!(a.number("SELECT count(*) FROM queen.schedules").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_declare_the_same_schedules_in_any_order() {
    for (first, second) in [("off", "off"), ("on", "off"), ("off", "on")] {
        let [a, b, observer] = sessions().await;
        a.run(&format!("SET queen.lock_each_schedule = {first}")).await;
        b.run(&format!("SET queen.lock_each_schedule = {second}")).await;
        assert_eq!(a.one(&format!("BEGIN; {}", declare("one"))).await, "created");
        let (second, waits) = b.start_and_watch(&observer, &format!("{}; {}", declare("two"), declare("one"))).await;
        assert!(waits);
        assert_eq!(a.one(&declare("two")).await, "created");
        a.run("COMMIT").await;
        assert!(second.result().await.iter().all(|row| row[0].as_deref() == Some("unchanged")));
        assert_eq!(a.number("SELECT count(*) FROM queen.schedules").await, 2);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unchanged_declaration_neither_waits_nor_delays_a_run() {
    let [a, b, c] = sessions().await;
    a.run(&format!("{}; {MAKE_DUE}", declare("one"))).await;
    a.run(&format!("BEGIN; {}", declare("two"))).await;
    assert_eq!(b.one(&format!("BEGIN; {}", declare("one"))).await, "unchanged");
    c.run("CALL queen.run_timers(60000)").await;
    assert_eq!(c.stored_ids("q").await["Default"], ["cron:one:2026-01-01T00:00:00Z"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_time_runs_once_while_sessions_fire_and_renew_it() {
    let [a, b, c] = sessions().await;
    a.run(&format!(r#"SELECT queen.configure('q', '{{"dedupWindowSeconds": 0}}'); {}"#, declare("s"))).await;
    for round in 1..=20 {
        a.run(&format!("{MAKE_DUE}, runs_left = 3")).await;
        let calls =
            [a.start("CALL queen.run_timers(100)"), b.start(&declare("s")), c.start("CALL queen.run_timers(100)")];
        for call in calls {
            call.result().await;
        }
        while a.one("SELECT next_run_at < now() FROM queen.schedules").await == "t" {
            a.run("CALL queen.run_timers(100)").await;
        }
        assert_eq!(a.stored_ids("q").await["Default"].len(), round);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_extra_run_locks_no_partition_before_the_commit() {
    let [a, b, observer] = sessions().await;
    a.run(&format!("{}; SELECT queen.push('q', '1')", declare("one"))).await;
    a.run("BEGIN; SELECT queen.run_schedule('q', 'one')").await;
    let (push, waits) = b.start_and_watch(&observer, &format!("{}; SELECT queen.push('q', '2')", declare("two"))).await;
    assert!(!waits);
    push.result().await;
    a.run("SELECT queen.unschedule('q', 'one'); COMMIT").await;
    assert_eq!(a.stored_ids("q").await["Default"].len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_renews_its_schedule_beside_an_open_change_of_another() {
    let [worker, open, observer] = sessions().await;
    let keep = "SELECT status FROM queen.keep_schedule('w', false, 'q', 'kept', '0 0 29 2 *', '1')";
    worker.run(&format!("{keep}; UPDATE queen.timer SET runs_left = 1")).await;
    open.run(&format!("BEGIN; {}", declare("other"))).await;
    let (renewal, waits) = worker.start_and_watch(&observer, keep).await;
    assert!(!waits);
    assert_eq!(renewal.result().await, [[Some("unchanged".to_owned())]]);
    assert_eq!(worker.number("SELECT runs_left FROM queen.timer").await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_drops_a_queue_and_declares_its_schedule_again_beside_a_change() {
    let [a, b, observer] = sessions().await;
    a.run(&declare("one")).await;
    a.run("BEGIN; SELECT queen.drop_queue('q')").await;
    let (change, waits) =
        b.start_and_watch(&observer, "SELECT status FROM queen.schedule('q', 'one', '@daily', '2')").await;
    assert!(waits);
    a.run(&format!("{}; COMMIT", declare("one"))).await;
    assert_eq!(change.result().await, [[Some("changed".to_owned())]]);
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_of_different_schedules_commit_although_they_share_a_row_of_the_application() {
    let [a, b, observer] = sessions().await;
    let changes = [
        format!("{}; {}", declare("bob"), declare("eve")),
        format!("SET LOCAL queen.lock_each_schedule = on; {}", declare("bob")),
        "SELECT queen.keep_schedule('w', false, 'q', 'bob', '0 0 29 2 *', '1')".to_owned(),
        "SELECT queen.unschedule('other', 'old')".to_owned(),
        "SELECT queen.drop_queue('other')".to_owned(),
    ];
    for (first_to_check, last_to_check) in [(&a, &b), (&b, &a)] {
        first_to_check.run("SET deadlock_timeout = '1ms'").await;
        last_to_check.run("SET deadlock_timeout = '5s'").await;
        for change in &changes {
            let update = (&a, format!("{UPDATE_ACCOUNT}; COMMIT"));
            let change = (&b, format!("{change}; COMMIT"));
            for [(first, first_sql), (second, second_sql)] in [[&update, &change], [&change, &update]] {
                observer
                    .run("SELECT queen.drop_queue('q'); SELECT queen.schedule('other', 'old', '@daily', '1')")
                    .await;
                a.run(&format!("BEGIN; {}", declare("ada"))).await;
                b.run(&format!("BEGIN; {UPDATE_ACCOUNT}")).await;
                let waiting = start_waiting(first, &observer, first_sql).await;
                second.run(second_sql).await;
                waiting.result().await;
            }
        }
    }
    assert_eq!(observer.number("SELECT changes FROM account").await, 40);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_change_goes_ahead_for_which_the_open_one_waits_through_a_third_transaction() {
    let [a, b, between, bystander, observer] = sessions().await;
    a.run(&format!("BEGIN; {}", declare("ada"))).await;
    b.run(&format!("BEGIN; {UPDATE_ACCOUNT}")).await;
    let other_order = start_waiting(&bystander, &observer, &format!("{}; {}", declare("eve"), declare("ada"))).await;
    let lock = "SELECT pg_advisory_xact_lock(1)";
    let update = start_waiting(&between, &observer, &format!("{lock}; {UPDATE_ACCOUNT}")).await;
    let rest = start_waiting(&a, &observer, &format!("{lock}; {}; COMMIT", declare("eve"))).await;
    b.run(&format!("{}; COMMIT", declare("bob"))).await;
    for call in [update, rest, other_order] {
        call.result().await;
    }
    assert_eq!(observer.number("SELECT count(*) FROM queen.schedules").await, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_change_different_schedules_of_two_tenants_in_any_order() {
    let [a, b, observer] = sessions().await;
    let of_tenant = |tenant: u8, name: &str| {
        format!("SET LOCAL queen.tenant = '00000000-0000-0000-0000-00000000000{tenant}'; {}", declare(name))
    };
    a.run(&format!("BEGIN; {}", of_tenant(1, "ada"))).await;
    b.run(&format!("BEGIN; {}", of_tenant(2, "bob"))).await;
    let waiting = start_waiting(&a, &observer, &format!("{}; COMMIT", of_tenant(2, "ada"))).await;
    b.run(&format!("{}; COMMIT", of_tenant(1, "bob"))).await;
    waiting.result().await;
    assert_eq!(observer.number("SELECT count(*) FROM queen.timer").await, 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_that_changes_schedules_without_a_pause_does_not_overtake_a_waiter() {
    let [busy, waiter, observer] = sessions().await;
    busy.run(&format!("BEGIN; {}", declare("one"))).await;
    let waiting = start_waiting(&waiter, &observer, &declare("two")).await;
    assert_eq!(busy.one(&format!("COMMIT; {}", declare("two"))).await, "unchanged");
    waiting.result().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_timeout_or_a_cancel_ends_the_wait_for_a_change_and_the_next_call_waits_again() {
    let [a, b, observer] = sessions().await;
    a.run(&format!("BEGIN; {}", declare("one"))).await;
    b.run("BEGIN; SAVEPOINT attempt; SET LOCAL lock_timeout = '50ms'").await;
    assert_eq!(sqlstate(&b.try_rows(&declare("two")).await.unwrap_err()), "55P03");
    b.run("ROLLBACK TO attempt").await;
    let waiting = start_waiting(&b, &observer, &declare("two")).await;
    observer.run(&format!("SELECT pg_cancel_backend({})", b.pid)).await;
    assert_eq!(sqlstate(&waiting.try_result().await.unwrap_err()), "57014");
    a.run("COMMIT").await;
    assert_eq!(a.one(&declare("two")).await, "created");
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_changes_run_in_the_order_of_their_arrival() {
    let [holder, observer, waiters @ ..] = sessions::<10>().await;
    holder.run(&format!("BEGIN; {}", declare("one"))).await;
    let mut calls = Vec::new();
    for (n, waiter) in waiters.iter().enumerate() {
        let change = format!("{}; {UPDATE_ACCOUNT} RETURNING changes - 1", declare(&n.to_string()));
        calls.push(start_waiting(waiter, &observer, &change).await);
    }
    holder.run("COMMIT").await;
    for (n, call) in calls.into_iter().enumerate() {
        assert_eq!(call.result().await, [[Some(n.to_string())]]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_stops_locking_each_schedule_has_the_turn_alone() {
    let [a, b, observer] = sessions().await;
    let each = "SET queen.lock_each_schedule";
    a.run(&format!("BEGIN; {each} = on; {}; {each} = off; {}", declare("one"), declare("two"))).await;
    let waiting = start_waiting(&b, &observer, &format!("{each} = on; {}", declare("three"))).await;
    a.run("COMMIT").await;
    waiting.result().await;
}
