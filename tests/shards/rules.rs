//! What a router does with queues, ids and settings.

use crate::{DATABASE, Setup, error_of, queue_of, set_router, shared};
use queen_tests::session::{Row, Session};
use queen_tests::{Cluster, SUPERUSER};

const NOTHING: Vec<Row> = Vec::new();

#[tokio::test(flavor = "multi_thread")]
async fn each_call_reaches_the_shard_of_its_queue() {
    let setup = shared().await;
    let router = setup.session().await;
    let mut queues = Vec::new();
    for n in 0..4 {
        queues.push(queue_of(&router, n, "spread").await);
    }
    let item =
        |queue: &String| format!(r#"{{"queue": "{queue}", "payload": {{"in":  "{queue}"}}, "transactionId": "t"}}"#);
    // Two rounds, so that the results of the shards have to be put into the order of the items.
    let items: Vec<String> = queues.iter().chain(queues.iter().rev()).map(item).collect();
    let push = format!("SELECT index, queue, status FROM queen.push_batch('[{}]')", items.join(","));
    let rows: Vec<String> = router
        .rows(&push)
        .await
        .into_iter()
        .map(|row| row.into_iter().flatten().collect::<Vec<_>>().join(" "))
        .collect();
    let expected = |(n, queue)| format!("{n} {queue} {}", if n < 4 { "queued" } else { "duplicate" });
    assert_eq!(rows, queues.iter().chain(queues.iter().rev()).enumerate().map(expected).collect::<Vec<_>>());

    for (n, queue) in queues.iter().enumerate() {
        let stored = format!("SELECT payload_text FROM queen.messages('{queue}')");
        assert_eq!(setup.shard(n).await.one(&stored).await, format!(r#"{{"in":  "{queue}"}}"#));
        assert_eq!(setup.shard((n + 1) % 4).await.rows(&stored).await, NOTHING);
        // Four ways to end a lease: with the id of the partition, of the lease, of both, and in a list.
        let pop = format!("queen.pop('{queue}', 'g', subscription_mode => 'all')");
        let end = match n {
            0 => {
                format!("SELECT a.success FROM {pop} m, queen.ack(m.partition_id, 't', 'completed', 'g', m.lease_id) a")
            }
            1 => format!("SELECT queen.ack_lease(lease_id) = 1 FROM {pop}"),
            2 => format!("SELECT a.success FROM {pop} m, queen.nack(m.lease_id, 't', status => 'dlq') a"),
            _ => format!(
                "SELECT a.success FROM {pop} m, queen.ack_batch(json_build_array(json_build_object(
                    'partitionId', m.partition_id, 'transactionId', 't', 'leaseId', m.lease_id)), 'g') a"
            ),
        };
        assert_eq!(router.one(&end).await, "t", "{end}");
        assert_eq!(router.pop(&format!("'{queue}', 'g'")).await, []);
    }
    let lists = format!(
        "SELECT (SELECT count(*) FROM queen.queues WHERE queue LIKE 'spread%'),
                (SELECT count(*) FROM queen.messages() WHERE queue LIKE 'spread%'),
                (SELECT queen.dlq_move_v1(id) ->> 'result' FROM queen.dlq() WHERE queue = '{}')",
        queues[2]
    );
    assert_eq!(router.rows(&lists).await, [["4", "4", "moved"].map(|text| Some(text.to_owned()))]);
}

#[tokio::test(flavor = "multi_thread")]
async fn payloads_may_contain_escapes_that_are_no_characters() {
    let router = shared().await.session().await;
    for n in 0..2 {
        let queue = queue_of(&router, n, "escapes").await;
        let items = format!(r#"[{{"queue": "{queue}", "payload": "\\u0000 \u0000 \ud83d"}}]"#);
        router.run(&format!("SELECT queen.push_batch_json('{items}')")).await;
        let fail = format!(
            "SELECT queen.nack(lease_id, transaction_id, status => 'dlq') FROM queen.pop('{queue}', 'g', subscription_mode => 'all')"
        );
        router.run(&fail).await;
    }
    let listed = router.one("SELECT queen.dlq_list_json()").await;
    assert!(listed.contains("escapes"), "{listed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn placed_queue_is_found_by_a_router_that_does_not_know_the_placement() {
    let setup = shared().await;
    let router = setup.session().await;
    let other = Cluster::start();
    other.psql(SUPERUSER, &format!("CREATE DATABASE {DATABASE}"));
    other.psql(DATABASE, "CREATE EXTENSION queen_shards CASCADE");
    other.psql(DATABASE, &set_router(&setup.shards.iter().collect::<Vec<_>>()));

    let queue = queue_of(&router, 1, "placed").await;
    router.run(&format!("SELECT queen.place('{queue}', 3)")).await;
    let outdated = Session::open(&other, DATABASE).await;
    assert_eq!(outdated.one(&format!("SELECT queen_shards.of_queue('{queue}')")).await, "1");
    // Another shard may have stored its part of the call, so the router must not repeat it.
    let other_queue = queue_of(&router, 0, "beside").await;
    let items = format!(r#"[{{"queue": "{queue}", "payload": 1}}, {{"queue": "{other_queue}", "payload": 1}}]"#);
    assert_eq!(error_of(&outdated, &format!("SELECT queen.push_batch('{items}')")).await.0, "55000");
    outdated.run(&format!("SELECT queen.push('{queue}', '1')")).await;
    let count = format!("SELECT count(*) FROM queen.messages('{queue}')");
    assert_eq!(
        (setup.shard(1).await.one(&count).await, setup.shard(3).await.one(&count).await),
        ("0".into(), "1".into())
    );

    let (state, message) = error_of(&setup.shard(1).await, &format!("SELECT queen.push('{queue}', '1')")).await;
    assert_eq!(
        (state.as_str(), message),
        ("55000", format!("queue \"{queue}\" belongs to shard 3, and this is shard 1"))
    );
    assert_eq!(error_of(&router, &format!("SELECT queen.place('{queue}', 2)")).await.0, "0A000");
    assert_eq!(error_of(&router, "SELECT queen.place('new', 4)").await.0, "22023");
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_that_need_one_transaction_on_two_servers_are_refused() {
    let router = shared().await.session().await;
    let (here, there) = (queue_of(&router, 0, "refused").await, queue_of(&router, 1, "refused").await);
    let push = |queue| format!(r#"{{"type": "push", "items": [{{"queue": "{queue}", "payload": 1}}]}}"#);
    for sql in [
        format!("CREATE TEMP TABLE own (); SELECT queen.push('{here}', '1')"),
        format!("SELECT queen.transaction('[{}, {}]')", push(&here), push(&there)),
        format!(r#"SELECT queen.configure('{here}', '{{"deadLetterTo": "{there}"}}')"#),
        "SELECT queen.flush()".to_owned(),
    ] {
        assert_eq!(error_of(&router, &sql).await.0, "0A000", "{sql}");
    }
    // A rollback in a transaction that has not written cannot be noticed.
    router.run(&format!("BEGIN; SELECT queen.push('{here}', '1'); ROLLBACK")).await;
    assert_eq!(router.one(&format!("SELECT count(*) FROM queen.messages('{here}')")).await, "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn rights_tenants_and_actors_are_those_of_the_login_at_the_router() {
    let setup = shared().await;
    let router = setup.session().await;
    let queue = queue_of(&router, 2, "owned").await;
    setup.router.create_login("ada", &["queen_producer"]);
    setup.router.create_login("bob", &["queen_consumer", "queen_operator"]);
    setup.router.create_login("eve", &["queen_producer", "queen_viewer"]);
    router.run("ALTER ROLE eve SET queen.tenant = '00000000-0000-0000-0000-0000000000ee'").await;
    let as_login = |login, sql: String| async move {
        let client = setup.router.client_as(DATABASE, login).await;
        client.simple_query(&sql).await.map_err(|error| error.code().map(|code| code.code().to_owned()))
    };
    let push = format!("SELECT queen.push('{queue}', '1')");
    let fail = format!(
        "SELECT queen.nack(lease_id, transaction_id, status => 'dlq') FROM queen.pop('{queue}', subscription_mode => 'all')"
    );
    let denied = Err(Some("42501".to_owned()));
    assert!(as_login("ada", push.clone()).await.is_ok());
    assert_eq!(as_login("ada", fail.clone()).await.map(drop), denied);
    assert_eq!(as_login("bob", push.clone()).await.map(drop), denied);
    assert_eq!(as_login("bob", "SELECT queen_shards.ping(0)".to_owned()).await.map(drop), denied);
    assert!(as_login("bob", fail).await.is_ok());
    assert!(
        as_login("bob", "SELECT queen.dlq_discard(ARRAY[id], 'test', 'n') FROM queen.dlq()".to_owned()).await.is_ok()
    );
    let actor = format!("SELECT actor FROM queen.dlq_events('{queue}') WHERE action = 'discarded'");
    assert_eq!(router.one(&actor).await, "bob");

    assert!(as_login("eve", push).await.is_ok());
    let count = format!("SELECT count(*) FROM queen.messages('{queue}')");
    assert_eq!(router.one(&count).await, "1");
    assert!(as_login("eve", "SET queen.tenant = '00000000-0000-0000-0000-000000000001'".to_owned()).await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn router_needs_a_rule_for_each_function_and_all_shards_in_order() {
    let setup = shared().await;
    let router = setup.session().await;
    let sql = format!(
        "BEGIN; CREATE FUNCTION queen.unknown() RETURNS int LANGUAGE sql AS 'SELECT 1';
         GRANT EXECUTE ON FUNCTION queen.unknown() TO queen_viewer; {}",
        set_router(&setup.shards.iter().collect::<Vec<_>>())
    );
    let (_, message) = error_of(&router, &sql).await;
    assert_eq!(message, "the view queen_shards.rule has no rule for the function queen.unknown");

    let wrong_order = set_router(&setup.shards.iter().rev().collect::<Vec<_>>());
    let (_, message) = error_of(&router, &format!("ROLLBACK; {wrong_order}")).await;
    assert_eq!(message, "connection 1 does not lead to shard 0 of 4");
}

#[tokio::test(flavor = "multi_thread")]
async fn existing_server_becomes_shard_0_with_its_queues_and_leases() {
    let old = Cluster::start();
    old.psql(SUPERUSER, &format!("CREATE DATABASE {DATABASE}"));
    old.psql(DATABASE, "CREATE EXTENSION queen");
    let session = Session::open(&old, DATABASE).await;
    for n in 0..10 {
        session.run(&format!("SELECT queen.push('old{n}', '1', transaction_id => 't')")).await;
        session.run(&format!(r#"SELECT queen.configure('old{n}', '{{"deadLetterTo": ".dead"}}')"#)).await;
    }
    let popped = session.pop("'old1', 'g', subscription_mode => 'all'").await.remove(0);
    old.psql(DATABASE, "CREATE EXTENSION queen_shards");

    let setup = Setup::of(vec![old, Cluster::start()]);
    let router = setup.session().await;
    assert_eq!(router.one("SELECT count(*) FROM queen.queues").await, "10");
    let ack = format!(
        "SELECT success FROM queen.ack('{}', 't', 'completed', 'g', '{}')",
        popped.partition_id,
        popped.lease.unwrap()
    );
    assert_eq!(router.one(&ack).await, "t");
    for n in 0..10 {
        let mut popped = router.pop(&format!("'old{n}', 'h', subscription_mode => 'all'")).await;
        assert_eq!(popped.len(), 1);
        // The copy of the dead letter goes to a new queue on the same shard.
        let lease = popped.remove(0).lease.unwrap();
        assert_eq!(router.one(&format!("SELECT success FROM queen.nack('{lease}', 't', status => 'dlq')")).await, "t");
    }
    // New queues are on both shards.
    router.run("SELECT queen.push('new' || n, '1') FROM generate_series(1, 20) n").await;
    let new = "SELECT count(*) BETWEEN 1 AND 19 FROM queen.queues WHERE queue LIKE 'new%'";
    assert_eq!((setup.shard(0).await.one(new).await, setup.shard(1).await.one(new).await), ("t".into(), "t".into()));
    assert_eq!(error_of(&setup.shard(0).await, "SELECT queen_shards.set_shard(1, 2)").await.0, "55000");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_declares_releases_and_fails_through_a_router() {
    let setup = shared().await;
    let router = setup.session().await;
    for n in 0..2 {
        let queue = queue_of(&router, n, "jobs").await;
        router.run(&format!("SELECT queen.place('{queue}.dead', 0)")).await;
        let declare = format!(r#"SELECT queen.declare_jobs('{queue}', 'g', '{{"attempts": 2}}') ->> 'mode'"#);
        assert_eq!(router.one(&declare).await, "parallel");
        let options =
            format!("SELECT concat(o -> 'maxDeliveries', o ->> 'deadLetterTo') FROM queen.configure('{queue}') o");
        assert_eq!(setup.shard(n).await.one(&options).await, if n == 0 { "20.dead" } else { "20" });
        router.run(&format!("SELECT queen.push('{queue}', '1')")).await;
        let pop = format!("queen.pop('{queue}', 'g', subscription_mode => 'all') m");
        let batch = |status: &str| {
            format!(
                "queen.ack_batch(json_build_array(json_build_object('partitionId', m.partition_id, 'leaseId', m.lease_id,
                     'transactionId', m.transaction_id, 'status', '{status}', 'job', 'bill', 'traceback', 'here')), 'g')"
            )
        };
        let nack = |status: &str| {
            format!(
                "queen.nack(m.lease_id, m.transaction_id, status => '{status}', job => 'bill', traceback => 'here')"
            )
        };
        for ack in [batch("release"), nack("release"), if n == 0 { batch("dlq") } else { nack("dlq") }] {
            assert_eq!(
                router.one(&format!("SELECT m.delivery_attempt FROM {pop}, {ack} a WHERE a.success")).await,
                "1"
            );
        }
        assert_eq!(router.one(&format!("SELECT job || ' ' || traceback FROM queen.dlq('{queue}')")).await, "bill here");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pop_through_a_router_gives_each_job_a_lease_of_its_own() {
    let setup = shared().await;
    let router = setup.session().await;
    let queue = queue_of(&router, 1, "each").await;
    router.run(&format!("SELECT queen.push_many('{queue}', ARRAY['1', '2', '3']::jsonb[])")).await;
    let pop = format!("queen.pop_each('{queue}', batch => 3)");
    let leases = router.rows(&format!("SELECT DISTINCT lease_id FROM {pop}")).await;
    assert_eq!(leases.len(), 3);
    for lease in leases.into_iter().flatten().flatten() {
        assert_eq!(router.one(&format!("SELECT queen.ack_lease('{lease}')")).await, "1");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn items_reach_their_shards_with_their_options_and_every_byte() {
    let setup = shared().await;
    let router = setup.session().await;
    let (a, b) = (queue_of(&router, 1, "items").await, queue_of(&router, 2, "items").await);
    let payload = r#"{"a":  "\u0000\ud800", "a": 1e1000000}"#;
    let items = format!(
        r#"[{{"queue": "{a}", "payload": {payload}, "transactionId": "t", "uniqueUntil": "settled"}},
            {{"queue": "{b}", "payload": 1, "deliverAt": "tomorrow", "timerKey": "k"}},
            {{"queue": "{a}", "payload": 2, "transactionId": "t", "uniqueUntil": "settled"}}]"#
    );
    router.run("SET TimeZone = 'Asia/Kathmandu'").await;
    let push = format!("SELECT string_agg(index || status, ' ') FROM queen.push_items($j${items}$j$)");
    assert_eq!(router.one(&push).await, "0queued 1scheduled 2duplicate");
    assert_eq!(setup.shard(1).await.one(&format!("SELECT payload_text FROM queen.messages('{a}')")).await, payload);
    let time = format!("SELECT deliver_at::time FROM queen.timers WHERE queue = '{b}' AND timer_key = 'k'");
    assert_eq!(router.one(&time).await, "00:00:00");
    assert_eq!(setup.shard(2).await.one(&format!("SELECT queen.cancel_timer('{b}', 'k')")).await, "t");
    assert_eq!(error_of(&router, "SELECT queen.push_items('[{')").await.0, "QN008");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_is_stored_once_behind_a_router() {
    let router = shared().await.session().await;
    router.run("SELECT queen.set_actor_name('6f1c0b0e', 'Ada'), queen.set_actor_name('6f1c0b0e', 'Lovelace')").await;
    assert_eq!(router.one("SELECT string_agg(name, ' ') FROM queen.actor_names").await, "Lovelace");
}
