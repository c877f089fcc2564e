//! A worker that cannot work says why, and one that is only busy says nothing.

use super::Driver;
use super::shop::Shop;
use crate::process::{Worker, wait_for};
use crate::scene::with;
use queen_tests::Cluster;
use queen_tests::pgbouncer::{PgBouncer, unused_port};
use serde_json::json;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// A part of the cause, and a part of the remedy.
type Words = [&'static str; 2];

const EXHAUSTED: Words = ["hold all connections of their pool", "larger than the worker's concurrency"];
const ENDED: Words = ["attempts have ended hold", "Restart the worker"];
const NO_CONNECTION: Words = ["gets no working connection", "Check the pool's"];
const POOLER: Words = ["pooler", "a pool of their own"];
const LOGIN: Words = ["refuses the worker's login", "Restart the worker"];

fn has_logged(worker: &Worker, words: Words) -> bool {
    worker.warnings().iter().any(|line| words.iter().all(|part| line.contains(part)))
}

async fn logged(driver: Driver, worker: &Worker, words: Words) {
    let begun = Instant::now();
    wait_for(words[0], async || {
        sleep(Duration::from_millis(500)).await;
        has_logged(worker, words)
    })
    .await;
    println!("{}, {}: \"{}\" after {:.0?}", driver.language.name, driver.name, words[0], begun.elapsed());
}

async fn reported(shop: &Shop<'_>, [cause, _]: Words) {
    wait_for("the problem", async || {
        sleep(Duration::from_secs(1)).await;
        shop.problems().await.contains(cause)
    })
    .await;
}

pub async fn the_log_names_an_exhausted_pool_of_unknown_size(driver: Driver) {
    let cluster = Cluster::start();
    let shop = Shop::new(&cluster, driver).await;
    let worker = shop.worker(json!({})).await;
    shop.push("pause lookup", 200).await;
    logged(driver, &worker, EXHAUSTED).await;
    // Where the pool does not show who waits for it, this could be a healthy worker.
    if !worker.log().contains("If they also use that pool") {
        reported(&shop, EXHAUSTED).await;
    }
}

pub async fn ended_attempts_free_a_pool_of_unknown_size_or_fail_the_probe(driver: Driver) {
    let cluster = Cluster::start();
    let shop = Shop::new(&cluster, driver).await;
    let worker = shop.worker(json!({"pool_size": 4})).await;
    shop.push_limited("hang", 2).await;
    shop.settled().await;
    let ids = shop.push("book", 20).await;
    wait_for("the jobs, or the cause", async || shop.is_settled().await || has_logged(&worker, ENDED)).await;
    if !shop.is_settled().await {
        println!("{}: ended attempts hold a pool of unknown size", driver.language.name);
        reported(&shop, ENDED).await;
        wait_for("a failing probe", async || !shop.passes_probe()).await;
    }
    shop.scene.open_gate();
    shop.settled().await;
    wait_for("a passing probe", async || shop.passes_probe()).await;
    worker_has_booked(&shop, &ids).await;
}

async fn worker_has_booked(shop: &Shop<'_>, ids: &[String]) {
    shop.settled().await;
    shop.assert_booked(ids).await;
    shop.assert_first_attempts(ids);
}

pub async fn a_pool_that_cannot_connect_costs_no_attempt(driver: Driver) {
    let cluster = Cluster::start();
    let shop = Shop::new(&cluster, driver).await;
    let pool = with(shop.pool_at(cluster.port()), json!({"user": "mistyped"}));
    // With fewer slots, the pauses of these jobs would grow beyond the wait of a case.
    let broken = shop.worker(json!({"pool": pool, "concurrency": 16})).await;
    let ids = shop.push("book", 3).await;
    logged(driver, &broken, NO_CONNECTION).await;
    reported(&shop, NO_CONNECTION).await;
    let _healthy = shop.worker(json!({})).await;
    worker_has_booked(&shop, &ids).await;
}

pub async fn long_handlers_in_all_slots_raise_no_alarm(driver: Driver) {
    let cluster = Cluster::start();
    // With the default pool, most jobs wait for a connection.
    let mut runs = Vec::new();
    for pool_size in [None, Some(17)] {
        let shop = Shop::new(&cluster, driver).await;
        let worker = shop.worker(json!({"pool_size": pool_size})).await;
        runs.push((shop.push("linger", 20).await, worker, shop));
    }
    for _ in 0..18 {
        sleep(Duration::from_secs(10)).await;
        for (_, worker, shop) in &runs {
            assert_eq!((worker.warnings(), shop.problems().await), (Vec::new(), String::new()));
            wait_for("a passing probe", async || shop.passes_probe()).await;
        }
    }
    for (ids, _, shop) in &runs {
        std::fs::write(shop.scene.folder.join("second gate"), "").unwrap();
        worker_has_booked(shop, ids).await;
        assert_eq!(shop.scene.all("start").len(), ids.len());
    }
}

pub async fn the_log_names_a_full_pooler(driver: Driver) {
    let (cluster, port) = (Cluster::start(), unused_port());
    let shop = Shop::new(&cluster, driver).await;
    let login = shop.scene.pooled_login();
    let settings = format!("default_pool_size = 4\nignore_startup_parameters = extra_float_digits{login}");
    let pooler = PgBouncer::start_on(port, &cluster, cluster.port(), &settings).await;
    let (pool, database) = (shop.pool_at(&port.to_string()), shop.scene.url_at(&pooler.address));
    let worker = shop.worker(json!({"pool": pool, "pool_size": 17, "database": database, "has_pooler": true})).await;
    let ids = shop.push("linger", 16).await;
    logged(driver, &worker, POOLER).await;
    std::fs::write(shop.scene.folder.join("second gate"), "").unwrap();
    worker_has_booked(&shop, &ids).await;
}

pub async fn a_refused_login_fails_the_probe(driver: Driver) {
    let cluster = Cluster::start();
    let shop = Shop::new(&cluster, driver).await;
    let worker = shop.worker(json!({})).await;
    let (session, login) = (&shop.scene.session, shop.scene.login());
    session.run(&format!("ALTER ROLE {login} NOLOGIN")).await;
    session.run(&format!("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{login}'")).await;
    logged(driver, &worker, LOGIN).await;
    wait_for("a failing probe", async || !shop.passes_probe()).await;
    session.run(&format!("ALTER ROLE {login} LOGIN")).await;
    wait_for("a passing probe", async || shop.passes_probe()).await;
}

pub async fn a_lost_role_fails_the_probe(driver: Driver) {
    let cluster = Cluster::start();
    let shop = Shop::new(&cluster, driver).await;
    let worker = shop.worker(json!({})).await;
    shop.scene.session.run(&format!("REVOKE queen_service FROM {}", shop.scene.login())).await;
    let ids = shop.push("book", 1).await;
    logged(driver, &worker, ["permission denied", "queen_service"]).await;
    wait_for("a failing probe", async || !shop.passes_probe()).await;
    shop.scene.session.run(&format!("GRANT queen_service TO {}", shop.scene.login())).await;
    wait_for("a passing probe", async || shop.passes_probe()).await;
    worker_has_booked(&shop, &ids).await;
}
