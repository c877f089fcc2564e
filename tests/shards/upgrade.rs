//! The upgrade of shards and routers, as `docs/guides/upgrade.md` describes it.

use crate::{DATABASE, Setup, queue_of, set_router};
use queen_tests::{Cluster, SUPERUSER};

const UPDATE: &str = "ALTER EXTENSION queen UPDATE; ALTER EXTENSION queen_shards UPDATE";
const DEFINITIONS: &str = "SELECT md5(string_agg(pg_get_functiondef(oid), '' ORDER BY oid::regprocedure::text)),
                                  md5(pg_get_viewdef('queen_shards.rule'))
                             FROM pg_proc WHERE pronamespace = 'queen_shards'::regnamespace AND prokind <> 'a'";

fn released_server() -> Cluster {
    let cluster = Cluster::start();
    cluster.psql(SUPERUSER, &format!("CREATE DATABASE {DATABASE}"));
    // The script of 0.1.0 names an argument `json`, which is a keyword from PostgreSQL 17 on.
    let is_old = cluster.psql(DATABASE, "SELECT current_setting('server_version_num')::int < 170000") == "t";
    let version = if is_old { "VERSION '0.1.0'" } else { "VERSION '0.2.0'" };
    cluster.psql(DATABASE, &format!("CREATE EXTENSION queen {version}; CREATE EXTENSION queen_shards {version}"));
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn shards_keep_their_placements_and_a_router_is_replaced() {
    let (shards, old_router) = (vec![released_server(), released_server()], released_server());
    for (n, shard) in shards.iter().enumerate() {
        shard.psql(DATABASE, &format!("SELECT queen_shards.set_shard({n}, 2); ALTER ROLE queen_router LOGIN"));
    }
    // A queue that does not exist yet, placed where its name would not put it.
    let tenant = "'00000000-0000-0000-0000-000000000001'";
    let elsewhere = shards[0].psql(DATABASE, &format!("SELECT 1 - queen_shards.of_queue({tenant}, 'placed')"));
    for shard in &shards {
        shard.psql(DATABASE, &format!("INSERT INTO queen_shards.placement VALUES ({tenant}, 'placed', {elsewhere})"));
    }
    old_router.psql(DATABASE, &set_router(&shards.iter().collect::<Vec<_>>()));

    for update in UPDATE.split(';') {
        let refusal = old_router.try_psql(DATABASE, update);
        assert!(String::from_utf8_lossy(&refusal.stderr).contains("this database is a router"), "{refusal:?}");
    }
    let fresh = shards[0].empty_database();
    shards[0].psql(&fresh, "CREATE EXTENSION queen_shards CASCADE");
    for shard in &shards {
        shard.psql(DATABASE, UPDATE);
        assert_eq!(shard.psql(DATABASE, DEFINITIONS), shards[0].psql(&fresh, DEFINITIONS));
    }

    let setup = Setup::of(shards);
    let router = setup.session().await;
    assert_eq!(router.one("SELECT queen_shards.of_queue('placed')").await, elsewhere);
    let queues = ["placed".to_owned(), queue_of(&router, 0, "a").await, queue_of(&router, 1, "b").await];
    for queue in &queues {
        router.run(&format!("SELECT queen.push('{queue}', '1')")).await;
    }

    // The shards would not know that the router's client is a service.
    setup.router.create_login("billing", &["queen_service"]);
    let open = "SELECT string_agg(proname, ' ' ORDER BY proname) FROM pg_proc p JOIN queen_shards.rule r ON r.name = proname
                 WHERE pronamespace = 'queen'::regnamespace AND kind <> 'refused' AND has_function_privilege('billing', p.oid, 'EXECUTE')";
    assert_eq!(router.one(open).await, "current_tenant help");
    for (sql, state) in [
        ("SET ROLE billing; SELECT queen.push('placed', '2')", "42501"),
        ("SELECT queen.grant('push', 'placed', 'billing')", "0A000"),
        ("SELECT queen.limit_to('billing')", "0A000"),
    ] {
        assert_eq!(crate::error_of(&router, sql).await.0, state, "{sql}");
    }

    // Creating queen_shards anew keeps the placement of the queues that exist.
    for shard in &setup.shards {
        shard.psql(DATABASE, "DROP EXTENSION queen_shards CASCADE");
    }
    let setup = Setup::of(setup.shards);
    let router = setup.session().await;
    for queue in &queues {
        assert_eq!(
            router.one(&format!("SELECT payload FROM queen.pop('{queue}', 'g', subscription_mode => 'all')")).await,
            "1"
        );
    }
}

/// The router is frozen: it may refuse a new function, but keeps the kind of rule that a released one has.
#[test]
fn each_function_of_the_last_release_keeps_its_kind_of_rule() {
    let cluster = Cluster::start();
    let rules_of = |version: &str| {
        let database = cluster.empty_database();
        let create =
            format!("CREATE EXTENSION queen VERSION '{version}'; CREATE EXTENSION queen_shards VERSION '{version}'");
        cluster.psql(&database, &create);
        cluster.psql(&database, "SELECT format('%s needs `Router: %s`', name, kind) FROM queen_shards.rule")
    };
    let current = rules_of(env!("CARGO_PKG_VERSION"));
    for released in rules_of(queen_tests::releases::older().last().expect("a release")).lines() {
        assert!(current.lines().any(|rule| rule == released), "the header of {released}");
    }
}
