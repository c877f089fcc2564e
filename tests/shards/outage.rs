//! What clients and operators see while one of two shards is stopped or hangs.

use crate::walk::{self, MISSING_SHARDS};
use crate::{DATABASE, Setup, error_of, queue_of};
use queen_tests::session::WAIT_TIMEOUT;
use queen_tests::sidecar::{Method, Sidecar, Value, json};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::{JoinSet, block_in_place};

struct Scene {
    setup: Setup,
    http: Arc<Sidecar>,
    /// The shard that goes away.
    shard: usize,
    lost: Value,
    healthy: Value,
}

async fn wait_for(http: &Sidecar, path: &str, expected: &str) -> String {
    let begun = Instant::now();
    loop {
        let text = http.send(http.request(Method::GET, path).bearer_auth(walk::TOKEN)).await.text;
        if text.contains(expected) {
            return text;
        }
        assert!(begun.elapsed() < WAIT_TIMEOUT, "no {expected} in {text}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

impl Scene {
    async fn start(shard: usize) -> Scene {
        let setup = Setup::start(2);
        let router = setup.session().await;
        let http = Arc::new(Sidecar::start_with(setup.router, DATABASE, &[("QUEEN_DATABASE_WAIT_SECONDS", "30")]));
        let lost = walk::fill(&setup, &http, shard, &queue_of(&router, shard, "q").await).await;
        let healthy = walk::fill(&setup, &http, 1 - shard, &queue_of(&router, 1 - shard, "q").await).await;
        let scene = Scene { setup, http, shard, lost, healthy };
        scene.wait_for_shard(1).await;
        scene
    }

    async fn wait_for_shard(&self, up: u8) {
        wait_for(&self.http, "/metrics/prometheus", &format!("queen_shard_up{{shard=\"{}\"}} {up}", self.shard)).await;
    }

    async fn check_outage(&self) {
        let Scene { setup, http, shard, lost, healthy } = self;
        self.wait_for_shard(0).await;
        // A sidecar also starts without the shard.
        let signed = walk::sidecar_with_tokens(setup);
        let metrics = wait_for(&self.http, "/metrics/prometheus", "queen_dlq_pending{").await;
        assert!(!metrics.contains("queen_dlq_depth{"), "a total must not fall: {metrics}");
        let health = http.get("/health").await.expect(200);
        assert_eq!([&health["status"], &health["error"]], ["degraded", &format!("shard {shard} cannot be reached")]);
        wait_for(&self.http, "/api/v1/status/now", "shard_unreachable").await;
        for _ in 0..2 {
            let cached = http.request(Method::GET, "/api/v1/dlq/stats").header("cache-control", "max-age=60");
            assert!(http.send(cached).await.headers.contains_key(MISSING_SHARDS));
        }
        wait_for(&signed, "/metrics/prometheus", "queen_shard_up{").await;
        let wrong =
            [walk::routes(&signed, *shard, lost, healthy).await, walk::commands(setup, *shard, lost, healthy)].concat();
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
        self.check_sql().await;
        self.check_long_polls().await;
    }

    async fn check_sql(&self) {
        let router = self.setup.session().await;
        let problem = "SELECT concat_ws(' ', severity, kind, details -> 'shard') FROM queen.problems() LIMIT 1";
        assert_eq!(router.one(problem).await, format!("critical shard_unreachable {}", self.shard));
        assert_eq!(router.one("SELECT complete FROM queen.find_messages('t')").await, "f");
        let both = walk::expand("dlq_discard(ARRAY['{id}', ", &self.healthy) + "'{id}']::uuid[], 'test', 'n')";
        for call in ["verify()", "maintain()", "delete_traces('1 day')", "flow_state('{flowId}')", &both] {
            let sql = walk::expand(&format!("SELECT queen.{call}"), &self.lost);
            assert_eq!(error_of(&router, &sql).await.0, "08001", "{sql}");
        }
        let groups = "SELECT count(*) FROM queen.consumer_groups WHERE consumer_group = 'g'";
        assert_eq!(router.one(groups).await, "1", "the failed deletion has left the group of the other shard");
    }

    /// A commit and the end of a lease wake a long poll, while another one waits for the lost shard.
    async fn check_long_polls(&self) {
        let poll = |values, ms: u32| {
            let query = format!("?consumerGroup=g&wait=true&leaseSeconds=1&timeout={ms}");
            walk::expand("/api/v1/pop/queue/{queue}", values) + &query
        };
        let (lost, healthy) = (poll(&self.lost, 120_000), poll(&self.healthy, 50_000));
        let deliveries = async {
            let (first, _) = tokio::join!(self.http.get(&healthy), async {
                wait_for(&self.http, "/metrics", "\"waitingPops\":2").await;
                self.http.push(&walk::expand("{queue}", &self.healthy), &[json!("late")]).await
            });
            for answer in [first, self.http.get(&healthy).await] {
                assert_eq!(answer.expect(200)["messages"][0]["data"], "late");
            }
            self.http.get(&poll(&self.lost, 100)).await.expect(500);
        };
        tokio::select! {
            () = deliveries => {}
            answer = self.http.get(&lost) => panic!("{answer:?}"),
        }
    }

    async fn check_recovery(&self) {
        self.wait_for_shard(1).await;
        wait_for(&self.http, "/health", "\"healthy\"").await;
        wait_for(&self.http, "/metrics/prometheus", "queen_dlq_depth{scope=\"cluster\"} 6").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_route_or_command_hides_a_stopped_shard() {
    let scene = Scene::start(0).await;
    block_in_place(|| scene.setup.shards[0].stop_fast());
    scene.check_outage().await;

    queen_tests::browser::require_chromium();
    let mut console = Command::new("node");
    let router = scene.setup.session().await;
    let queue = queue_of(&router, 1, "keys").await;
    for statement in [
        format!(r#"SELECT queen.push('{queue}', '1', 'blocked')"#),
        format!(r#"SELECT queen.configure_group('{queue}', 'g', '{{"blockOnDeadLetter": true}}')"#),
        format!("SELECT queen.nack(lease_id, transaction_id, status => 'dlq') FROM queen.pop('{queue}', 'g')"),
    ] {
        router.run(&statement).await;
    }
    console.arg("console/shards.mjs").envs([
        ("CONSOLE_URL", scene.http.url()),
        ("DATABASE", DATABASE),
        ("QUEUE", &queue),
    ]);
    let output = block_in_place(|| console.output()).expect("this test needs the program node");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    router.run(&format!("SELECT queen.drop_queue('{queue}')")).await;

    block_in_place(|| scene.setup.shards[0].restart());
    scene.check_recovery().await;
    // It was the outage that made these requests fail. A new sidecar has nothing from before the restart.
    let http = walk::sidecar_with_tokens(&scene.setup);
    for operation in walk::operations() {
        let answer = operation.call(&http, &scene.lost).await;
        assert!(answer.status < 500 && !answer.headers.contains_key(MISSING_SHARDS), "{}: {answer:?}", operation.id);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_route_or_command_hides_a_suspended_shard_or_waits_for_it() {
    let scene = Scene::start(1).await;
    let other = queue_of(&scene.setup.session().await, 0, "other").await;
    let suspended = scene.setup.shards[1].suspend();
    // More clients than the sidecar has connections, before anyone knows of the outage.
    let mut clients = JoinSet::new();
    for _ in 0..30 {
        let (http, path) = (scene.http.clone(), walk::expand("/api/v1/lease/{leaseId}/extend", &scene.lost));
        clients.spawn(async move { http.post(&path, &json!({ "seconds": 60 })).await.status });
    }
    let pushes = async {
        for n in 0..20 {
            scene.http.push(&other, &[json!(n)]).await;
        }
    };
    let both = tokio::time::timeout(WAIT_TIMEOUT, async { tokio::join!(clients.join_all(), pushes) });
    assert_eq!(both.await.expect("all requests end").0, [500; 30]);
    scene.check_outage().await;
    drop(suspended);
    scene.check_recovery().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_sidecar_a_wait_finds_a_silent_shard_and_ends_only_the_calls_to_it() {
    let setup = Setup::start(2);
    let router = setup.session().await;
    let (mut calls, mut locks, mut queue) = (Vec::new(), Vec::new(), String::new());
    for n in 0..2 {
        queue = queue_of(&router, n, "q").await;
        let shard = setup.shard(n).await;
        shard.run("BEGIN; LOCK TABLE queen.queue").await;
        locks.push(shard);
        calls.push(setup.session().await.start(&format!("SELECT queen.push('{queue}', '1')")));
        let is_calling = format!("application_name = 'queen_shards calls {n}'");
        router.wait_for(&format!("SELECT count(*) = 1 FROM pg_stat_activity WHERE {is_calling}")).await;
    }
    let waiting = setup.session().await.start(&format!("CALL queen.wait('{queue}', 'g', 600000)"));
    router.wait_for("SELECT count(*) = 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'").await;
    let _suspended = setup.shards[1].suspend();
    assert!(queen_tests::session::sqlstate(&waiting.try_result().await.unwrap_err()).starts_with("08"));
    assert_eq!(queen_tests::session::sqlstate(&calls.remove(1).try_result().await.unwrap_err()), "57P01");
    locks[0].run("COMMIT").await;
    calls.remove(0).result().await;
    router.run("BEGIN READ ONLY").await;
    assert_eq!(router.one("SELECT count(*) FROM queen.queues").await, "1");
    assert_eq!(error_of(&router, &format!("SELECT queen.has_work('{queue}')")).await.0, "08001");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_probe_logs_in_like_a_call_and_proves_nothing_if_it_is_cancelled() {
    let setup = Setup::start(2);
    let router = setup.session().await;
    let with_users = crate::set_router(&setup.shards.iter().collect::<Vec<_>>())
        .replace("'queen_router'", "'nobody'")
        .replace("dbname=", "user=queen_router dbname=");
    router.run(&with_users).await;
    assert_eq!(router.one("SELECT bool_and(reachable) FROM queen.check_shards()").await, "t");

    let last = "SELECT queen_shards.last_probe(1)";
    let before = router.one(last).await;
    let _suspended = setup.shards[1].suspend();
    let impatient = "SET LOCAL statement_timeout = '1s'; SELECT queen_shards.probe(1)";
    assert_eq!(error_of(&router, impatient).await.0, "57014");
    assert_eq!(router.one(last).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn while_only_logins_hang_calls_on_open_connections_go_on() {
    const CHECK: &str = "SELECT reachable FROM queen.check_shards() WHERE shard = 1";
    let setup = Setup::start(2);
    let (caller, blocked, watcher) = (setup.session().await, setup.session().await, setup.session().await);
    let push = format!("SELECT queen.push('{}', '1')", queue_of(&caller, 1, "q").await);
    assert_eq!(watcher.one(CHECK).await, "t");
    caller.run(&push).await;
    let lock = setup.shard(1).await;
    lock.run("BEGIN; LOCK TABLE queen.queue").await;
    let call = blocked.start(&push);
    lock.wait_for("SELECT count(*) > 0 FROM pg_locks WHERE NOT granted").await;

    let _logins = setup.shards[1].suspend_logins();
    assert_eq!(setup.session().await.one(CHECK).await, "f", "a session without an open connection");
    assert_eq!(watcher.one(CHECK).await, "f");
    lock.run("COMMIT").await;
    call.result().await;
    caller.run(&push).await;
    assert_eq!(watcher.one(CHECK).await, "f");
    caller.run(&push).await;

    let _everything = setup.shards[1].suspend();
    let call = blocked.start(&push);
    assert_eq!(watcher.one(CHECK).await, "f");
    assert_eq!(queen_tests::session::sqlstate(&call.try_result().await.unwrap_err()), "57P01");
    assert_eq!(error_of(&caller, &push).await.0, "08001");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_four_sessions_keep_the_connection_of_a_probe_and_it_serves_their_own_calls() {
    let setup = Setup::start(2);
    let mut sessions = Vec::new();
    for _ in 0..6 {
        let session = setup.session().await;
        session.run("SELECT queen_shards.probe(1) FROM generate_series(1, 3)").await;
        sessions.push(session);
    }
    let kept = "SELECT count(*) = 4 FROM pg_stat_activity WHERE usename = 'queen_router'";
    setup.shard(1).await.wait_for(kept).await;

    let caller = &sessions[0];
    let push = format!("SELECT queen.push('{}', '1')", queue_of(caller, 1, "q").await);
    let is_probe_due = "SELECT queen_shards.last_probe(1) < date_part('epoch', clock_timestamp()) * 1000";
    caller.run(&push).await;
    let _logins = setup.shards[1].suspend_logins();
    caller.wait_for(is_probe_due).await;
    // A login would be given up only after five seconds.
    caller.run(&format!("SET LOCAL statement_timeout = '4900ms'; {push}")).await;

    let _everything = setup.shards[1].suspend();
    caller.run("SELECT setval('queen_shards.probe_1', 0)").await;
    assert_eq!(error_of(caller, &push).await.0, "08001");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_probe_does_not_ask_the_old_address_of_a_shard() {
    let setup = Setup::start(2);
    let (router, shard) = (setup.session().await, setup.shard(1).await);
    router.run("SELECT queen_shards.probe(1)").await;
    let connections = "pg_stat_activity WHERE usename = 'queen_router'";
    shard.wait_for(&format!("SELECT count(*) = 1 FROM {connections}")).await;
    let witness = shard.one(&format!("SELECT pid FROM {connections}")).await;
    let set_router = crate::set_router(&setup.shards.iter().collect::<Vec<_>>());
    router.run(&set_router.replace("dbname=", "application_name=moved dbname=")).await;
    router.run("SELECT queen_shards.probe(1)").await;
    shard.wait_for(&format!("SELECT count(*) = 0 FROM {connections} AND pid = {witness}")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_whose_login_hangs_stops_no_session_that_has_a_connection() {
    let setup = Setup::start(2);
    let (connected, watcher) = (setup.session().await, setup.session().await);
    let push = format!("SELECT queen.push('{}', '1')", queue_of(&connected, 1, "q").await);
    // No probe is due, so no session gets a witness.
    watcher.run("SELECT setval('queen_shards.probe_1', 1e15::bigint)").await;
    connected.run(&push).await;

    let _logins = setup.shards[1].suspend_logins();
    let logging_in = setup.session().await.start(&push);
    let is_overdue = "application_name = 'queen_shards calls 1' AND query_start < now() - interval '20 s'";
    watcher.wait_for(&format!("SELECT count(*) = 1 FROM pg_stat_activity WHERE {is_overdue}")).await;
    assert_eq!(watcher.one("SELECT queen_shards.probe(1)").await, "f");
    assert_eq!(queen_tests::session::sqlstate(&logging_in.try_result().await.unwrap_err()), "57P01");
    connected.run(&push).await;
    assert_eq!(error_of(&setup.session().await, &push).await.0, "08001", "a new session does not wait");
}
