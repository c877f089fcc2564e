//! Calls that need a cursor while other sessions replace its row again and again. An index scan that passes the row at
//! this moment may see neither the old row nor the new one. No call may conclude that there is no cursor.

use queen_tests::session::Session;
use queen_tests::shared_cluster;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant};

/// Cursors that are tested one after the other.
const CURSORS: usize = 4;
/// Calls of each session for each cursor.
const CALLS: usize = 100;

/// Adds index entries of deleted rows, which a snapshot keeps, between the end of the index and the newest row. Scans
/// pass them between reading the index page and the newest row, so they are more likely to miss a row that is replaced.
async fn add_dead_index_entries(observer: &Session) {
    observer
        .run(
            "INSERT INTO queen.cursor
               SELECT c.gid, c.pid, c.seq + 1000 + n, c.committed, c.retries, c.lease_id, c.batch_end, c.expires_at
                 FROM queen.cursor c, generate_series(1, 250) n;
             DELETE FROM queen.cursor WHERE seq > 1000",
        )
        .await;
}

/// Stops a backend again and again, for longer than others need to replace a row, and lets it run only briefly in
/// between. So it is often stopped after it has read an index entry and before it reads the row.
fn interrupt(pid: i32, done: &AtomicBool) {
    let mut run = 20;
    while !done.load(SeqCst) {
        // SAFETY: signals to a process of the test's own cluster.
        unsafe { libc::kill(pid, libc::SIGSTOP) };
        std::thread::sleep(Duration::from_millis(1));
        // SAFETY: as above.
        unsafe { libc::kill(pid, libc::SIGCONT) };
        let begun = Instant::now();
        // Every length from 20 to 120 microseconds in turn.
        run = 20 + (run + 17) % 101;
        while begun.elapsed() < Duration::from_micros(run) {}
    }
}

/// Calls a function in two sessions while two others renew the lease all the time. Returns the unexpected results.
async fn call_during_renewals(call: &str, expected: &str) -> Vec<String> {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let (observer, holder) = (Session::open(cluster, &db).await, Session::open(cluster, &db).await);
    let mut sessions = Vec::new();
    for _ in 0..4 {
        let session = Session::open(cluster, &db).await;
        session.run("SET synchronous_commit = off").await;
        sessions.push(session);
    }
    let mut unexpected = Vec::new();
    for n in 0..CURSORS {
        let queue = format!("q{n}");
        observer.append(&queue, "Default", &["one", "two"]).await;
        holder.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM queen.queue").await;
        let pop = format!("'{queue}', 'g', 9, lease_seconds => 3600, subscription_mode => 'all'");
        let got = observer.pop(&pop).await;
        add_dead_index_entries(&observer).await;
        let lease = got[0].lease.clone().expect("a lease");
        let call =
            call.replace("{lease}", &lease).replace("{partition}", &got[0].partition_id).replace("{queue}", &queue);
        let done = Arc::new(AtomicBool::new(false));
        let (mut renewals, mut calls) = (Vec::new(), Vec::new());
        for session in &sessions[..2] {
            let (session, done, lease) = (session.clone(), done.clone(), lease.clone());
            renewals.push(tokio::spawn(async move {
                while !done.load(SeqCst) {
                    session.run(&format!("SELECT queen.renew_lease('{lease}', 3600)")).await;
                }
            }));
        }
        let interrupters: Vec<_> = sessions[2..]
            .iter()
            .map(|session| {
                let (pid, done) = (session.pid, done.clone());
                std::thread::spawn(move || interrupt(pid, &done))
            })
            .collect();
        for session in &sessions[2..] {
            let (session, call) = (session.clone(), call.clone());
            calls.push(tokio::spawn(async move {
                let mut results = Vec::new();
                for _ in 0..CALLS {
                    results.push(session.one(&call).await);
                }
                results
            }));
        }
        for call in calls {
            unexpected.extend(call.await.expect("the calls").into_iter().filter(|result| result != expected));
        }
        done.store(true, SeqCst);
        for thread in interrupters {
            thread.join().expect("signals");
        }
        for renewal in renewals {
            renewal.await.expect("the renewals");
        }
        holder.run("COMMIT").await;
    }
    unexpected
}

#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn ack_during_renewals_of_its_lease_finds_the_cursor() {
    // After a rollback, the backend does not use its cached position of the row, but scans the index.
    let call = "BEGIN; ROLLBACK;
                SELECT split_part((queen.ack('{partition}', 'nothing', 'completed', 'g', '{lease}')).error, ':', 1)";
    assert_eq!(call_during_renewals(call, "unresolvable").await, [""; 0]);
}

#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn renewal_during_other_renewals_finds_the_lease() {
    let call = "SELECT queen.renew_lease('{lease}', 3600) IS NOT NULL";
    assert_eq!(call_during_renewals(call, "t").await, [""; 0]);
}

#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn nack_during_renewals_of_its_lease_finds_the_lease() {
    let call = "SELECT split_part((queen.nack('{lease}', 'nothing')).error, ':', 1)";
    assert_eq!(call_during_renewals(call, "unresolvable").await, [""; 0]);
}

#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn pop_during_renewals_finds_the_lease_and_creates_no_cursor() {
    let call = "BEGIN; ROLLBACK; SELECT count(*) FROM queen.pop('{queue}', 'g', partition => 'Default')";
    assert_eq!(call_during_renewals(call, "0").await, [""; 0]);
}

#[queen_tests::on_ordered_engine(flavor = "multi_thread")]
async fn queue_is_found_while_others_configure_it() {
    let cluster = shared_cluster();
    let db = cluster.fresh_database().await;
    let observer = Session::open(cluster, &db).await;
    observer.append("q", "Default", &["one"]).await;
    let done = Arc::new(AtomicBool::new(false));
    let mut changes = Vec::new();
    for n in 1..=2 {
        let (session, done) = (Session::open(cluster, &db).await, done.clone());
        session.run("SET synchronous_commit = off").await;
        // The long owner often moves the new row to another page.
        let options = format!(r#"'{{"owner": "' || repeat('{n}', 200) || '", "retryLimit": {n}}}'"#);
        changes.push(tokio::spawn(async move {
            while !done.load(SeqCst) {
                session.run(&format!("SELECT queen.configure('q', ({options})::jsonb)")).await;
            }
        }));
    }
    let mut errors = Vec::new();
    for _ in 0..CURSORS * CALLS {
        errors.extend(observer.try_rows("SELECT queen.pause_group('q', 'nobody')").await.err());
    }
    done.store(true, SeqCst);
    for change in changes {
        change.await.expect("the changes");
    }
    assert!(errors.is_empty(), "{} times: {:?}", errors.len(), errors.first());
}
