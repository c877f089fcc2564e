//! An ended attempt holds nothing, and a job pays only for its own failures.

use super::Driver;
use super::shop::Shop;
use crate::process::wait_for;
use crate::scene::QUEUE;
use queen_tests::Cluster;
use queen_tests::pgbouncer::{PgBouncer, unused_port};
use serde_json::json;

/// Books 100 jobs among 12 attempts that hang and 6 that wait for a lock, and 49 more while the hanging ones wake.
async fn book_beside_bad_jobs(shop: &Shop<'_>) -> Vec<String> {
    let hanging = shop.push_limited("hang", 6).await;
    shop.push_limited("lock", 3).await;
    let mut ids = [shop.push("fork", 2).await, shop.push("lookup", 98).await].concat();
    shop.settled().await;
    assert_eq!(shop.dead_limited_jobs().await, 9);
    shop.holds_nothing().await;

    // The late handlers must not write into these transactions, which may have their connections.
    let open = shop.push("linger", 2).await;
    shop.scene.event("start", &open[0]).await;
    shop.scene.open_gate();
    // Rust has dropped them, and a worker with processes has killed them.
    if shop.scene.language.name != "rust" && !shop.scene.language.has_processes {
        let hung: usize = hanging.iter().map(|id| shop.scene.attempts(id).len()).sum();
        wait_for("the late handlers", async || shop.scene.all("late").len() == hung).await;
    }
    std::fs::write(shop.scene.folder.join("second gate"), "").unwrap();
    ids.extend([open, shop.push("lookup", 47).await].concat());
    shop.settled().await;
    shop.assert_booked(&ids).await;
    shop.assert_first_attempts(&ids);
    ids
}

pub async fn healthy_jobs_are_booked_once_beside_bad_ones_and_through_restarts(driver: Driver) {
    let cluster = Cluster::start();
    let mut shop = Shop::new(&cluster, driver).await;
    let mut worker = shop.worker(json!({})).await;
    let mut ids = book_beside_bad_jobs(&shop).await;
    wait_for("the end of surplus sessions", async || shop.sessions("true").await <= shop.allowed_sessions()).await;
    let (left, most, allowed) = (shop.sessions("true").await, shop.most_sessions.get(), shop.allowed_sessions());
    println!("{}: {left} sessions of {allowed}, and meanwhile at most {most}", driver.name);

    // All connections of the pool are stale after this.
    cluster.stop_fast();
    cluster.restart();
    shop.scene.connect_to(&cluster).await;
    ids.extend(shop.push("book", 1).await);
    shop.settled().await;
    shop.assert_first_attempts(&ids);

    let backlog = shop.push("lookup", 50).await;
    shop.scene.event("start", &backlog[0]).await;
    cluster.stop_fast();
    cluster.restart();
    shop.scene.connect_to(&cluster).await;
    shop.settled().await;
    shop.assert_booked(&[ids, backlog].concat()).await;
    worker.stop().await;
}

pub async fn healthy_jobs_are_booked_once_behind_pgbouncer(driver: Driver) {
    let (cluster, port) = (Cluster::start(), unused_port());
    let shop = Shop::new(&cluster, driver).await;
    let settings = format!("ignore_startup_parameters = extra_float_digits{}", shop.scene.pooled_login());
    let pooler = PgBouncer::start_on(port, &cluster, cluster.port(), &settings).await;
    let database = shop.scene.url_at(&pooler.address);
    let mut worker =
        shop.worker(json!({"pool": shop.pool_at(&port.to_string()), "database": database, "has_pooler": true})).await;
    book_beside_bad_jobs(&shop).await;
    wait_for("the end of surplus sessions", async || shop.sessions("true").await <= shop.allowed_sessions()).await;
    worker.stop().await;
}

/// Starts a handler that hangs beside its child, and one that waits for a lock. Returns the condition for their sessions.
async fn hold_two_transactions(shop: &Shop<'_>) -> String {
    shop.scene.event("forked", &shop.push("fork hang", 1).await[0]).await;
    shop.push("lock", 1).await;
    wait_for("the wait for the lock", async || shop.sessions("wait_event = 'relation'").await == 1).await;
    let ids = "SELECT array_agg(DISTINCT backend_xid::text) FROM pg_locks JOIN pg_stat_activity USING (pid)
                WHERE relation = 'ledger'::regclass";
    let holders = format!("backend_xid::text = ANY ('{}')", shop.scene.session.one(ids).await);
    assert_eq!(shop.sessions(&holders).await, 2);
    holders
}

pub async fn an_attempt_holds_nothing_after_a_cancel_a_lost_lease_a_stop_or_a_kill(driver: Driver) {
    let cluster = Cluster::start();
    let shop = Shop::new(&cluster, driver).await;
    let cancel = format!("SELECT queen.cancel('{QUEUE}', message_id) FROM queen.messages('{QUEUE}')");
    let seek = format!("SELECT queen.seek('{QUEUE}', '__QUEUE_MODE__', to_end => true)");
    // The pool must be large enough even if the library cannot take a connection back.
    let settings = if driver.name == super::UNKNOWN { json!({"pool_size": 8}) } else { json!({}) };
    let mut worker = shop.worker(settings.clone()).await;
    for ending in ["cancel", "lost lease", "stop", "kill"] {
        if ending == "kill" {
            shop.scene.session.run(&cancel).await;
            worker = shop.worker(settings.clone()).await;
        }
        let holders = hold_two_transactions(&shop).await;
        match ending {
            "cancel" => shop.scene.session.run(&cancel).await,
            "lost lease" => shop.scene.session.run(&seek).await,
            "stop" => worker.signal(libc::SIGTERM),
            _ => worker.signal(libc::SIGKILL),
        }
        wait_for(&format!("the rollbacks after the {ending}"), async || shop.sessions(&holders).await == 0).await;
        shop.holds_nothing().await;
    }
    shop.assert_booked(&[]).await;
}

pub async fn a_pool_of_one_serves_handlers_that_change_their_role(driver: Driver) {
    let cluster = Cluster::start();
    let shop = Shop::new(&cluster, driver).await;
    shop.scene.session.run(&format!("CREATE ROLE customer ROLE {}", shop.scene.login())).await;
    let mut worker = shop.worker(json!({"pool_size": 1})).await;
    let mut ids = shop.push("book", 40).await;
    shop.settled().await;
    ids.extend(shop.push("role", 5).await);
    shop.settled().await;
    shop.assert_booked(&ids).await;
    shop.assert_first_attempts(&ids);
    assert_eq!((worker.warnings(), shop.problems().await), (Vec::new(), String::new()));
    worker.stop().await;
}
