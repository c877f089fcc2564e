//! What a server pays for queen without using it. `tests/scripts/test_host.py` counts the instructions of other statements.

use queen_tests::Cluster;
use queen_tests::session::Session;
use std::fs;

/// Each new connection copies the page tables of this memory.
fn anonymous_kilobytes_of_postmaster(cluster: &Cluster) -> i64 {
    let pid = fs::read_to_string(cluster.data().join("postmaster.pid")).unwrap();
    let status = fs::read_to_string(format!("/proc/{}/status", pid.lines().next().unwrap())).unwrap();
    status.split_whitespace().skip_while(|&word| word != "RssAnon:").nth(1).unwrap().parse().unwrap()
}

#[test]
fn preloading_adds_under_3_mb_to_the_postmaster() {
    let [plain, preloaded] = ["", "queen"].map(|library| {
        anonymous_kilobytes_of_postmaster(&Cluster::start_with(&[("shared_preload_libraries", library)]))
    });
    assert!(preloaded - plain < 3000, "{preloaded} kB against {plain}");
}

/// Lets a background worker do a round, and returns the pages that it accesses, mostly to read the catalog.
async fn pages_of_visit(session: &Session) -> i64 {
    let pages = "SELECT blks_hit + blks_read FROM pg_stat_database WHERE datname = current_database()";
    let before = session.number(pages).await;
    // `finish_restore` is a call that wakes the worker, and stores nothing.
    session.run("UPDATE queen.maintenance_progress SET due_at = '2020-01-01', ended_at = '2020-01-01'; SELECT queen.finish_restore()").await;
    session.wait_for("(SELECT ended_at > '2020-01-01' FROM queen.maintenance_progress)").await;
    session.wait_for("SELECT NOT EXISTS (SELECT FROM pg_stat_activity WHERE backend_type = 'queen worker')").await;
    session.wait_for(&format!("SELECT ({pages}) > {before}")).await;
    session.number(pages).await - before
}

#[tokio::test]
async fn a_database_without_queues_gets_cheap_visits_and_its_first_timer_fires() {
    let cluster = Cluster::start_with(&[("autovacuum", "off")]);
    let session = Session::open(&cluster, &cluster.fresh_database().await).await;
    session.run("SET track_counts = off; SELECT pg_stat_force_next_flush()").await;
    let mut pages = Vec::new();
    for _ in 0..4 {
        pages.push(pages_of_visit(&session).await);
    }
    println!("pages of each visit: {pages:?}");
    assert!(pages.iter().any(|&pages| pages < 600), "{pages:?}");

    // The next visit comes only after 30 seconds.
    let last_round = session.one("SELECT ended_at FROM queen.maintenance_progress").await;
    session.run("SELECT queen.push('q', '1', delay => '0.1 s')").await;
    session.wait_for("SELECT EXISTS (SELECT FROM queen.segment)").await;
    assert_eq!(session.one(&format!("SELECT created_at - '{last_round}' < '25 s' FROM queen.segment")).await, "t");
}
