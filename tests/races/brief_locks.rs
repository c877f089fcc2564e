//! The wait for a brief lock behaves like any other wait for a lock.

use queen_tests::frozen::Frozen;
use queen_tests::session::{Session, sqlstate};
use queen_tests::stopped_commit::StoppedCommit;
use queen_tests::{Cluster, NO_BACKGROUND_WORKER, shared_cluster};

const HOLD: &str = "BEGIN; SELECT queen.push('q', '0'), queen.flush()";
/// A push that no other session can store.
const PUSH: &str = "SELECT txid_current(), queen.push('q', '1')";

async fn open<const N: usize>(cluster: &Cluster, database: &str) -> [Session; N] {
    let mut all = Vec::new();
    for _ in 0..N {
        all.push(Session::open(cluster, database).await);
    }
    all[0].run(PUSH).await;
    std::array::from_fn(|n| all[n].clone())
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn a_release_wakes_only_the_oldest_waiter_and_leaves_the_lock_free() {
    let cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER]);
    let [observer, holder, a, b, c] = open(&cluster, &cluster.fresh_database().await).await;
    holder.run(HOLD).await;
    let mut waiters = Vec::new();
    for session in [&b, &c, &a] {
        waiters.push(Frozen::offering(&observer, session, PUSH).await);
    }
    for (release, woken) in [("ROLLBACK", [true, false, false]), (PUSH, [true, true, false])] {
        holder.run(release).await;
        assert_eq!(Vec::from_iter(waiters.iter().map(|(_, frozen)| frozen.is_woken())), woken);
    }
    // The last one goes on although the woken ones never pass the lock on.
    for (call, frozen) in waiters.into_iter().rev() {
        drop(frozen);
        call.result().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sleeping_pop_holds_up_no_other() {
    let cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER]);
    let [observer, keeper, holder, waiter] = open(&cluster, &cluster.fresh_database().await).await;
    let pop = "SELECT * FROM queen.pop('q')";
    observer.run(pop).await;
    observer.append("q", "Default", &["a", "b"]).await;
    // The first pop stops while it has locked the position.
    keeper.run("BEGIN; LOCK queen.delivery").await;
    let (first, _) = holder.start_and_watch(&observer, pop).await;
    let (call, frozen) = Frozen::offering(&observer, &waiter, pop).await;
    keeper.run("ROLLBACK").await;
    first.result().await;
    assert!(frozen.is_woken());
    assert_eq!(observer.rows(pop).await.len(), 1);
    drop(frozen);
    assert!(call.result().await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_sleeps_at_a_bell_behind_sharers_or_a_prepared_transaction() {
    let cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER, ("max_prepared_transactions", "1")]);
    // Only a sleep advances this clock by as much as a millisecond.
    let [observer, keeper, holder, waiter] = open(&cluster, &cluster.database_with_stopped_clock()).await;
    let has_queued_at_once = "SELECT waitstart < query_start + '15 ms' FROM pg_locks JOIN pg_stat_activity USING (pid) WHERE NOT granted AND pid =";
    let duplicate = "SELECT queen.push('q', '1', transaction_id => 'a', unique_until => 'started')";
    let push = "SELECT queen.push('ordered', '1', 'one')";
    observer.pop("'q'").await;
    observer.run(&format!("{duplicate}; {push}")).await;

    let sharer = StoppedCommit::of(&holder, &keeper, duplicate).await;
    let call = waiter.start("SELECT queen.pop('q')");
    observer.wait_for(&format!("{has_queued_at_once} {}", waiter.pid)).await;
    sharer.succeed().await;
    call.result().await;

    holder.run(&format!("BEGIN; {push}; PREPARE TRANSACTION 'a'")).await;
    let call = waiter.start(push);
    observer.wait_for(&format!("{has_queued_at_once} {}", waiter.pid)).await;
    holder.run("COMMIT PREPARED 'a'").await;
    call.result().await;
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn a_waiter_obeys_lock_timeout_cancel_and_terminate() {
    let [observer, holder, waiter] = open(shared_cluster(), &shared_cluster().fresh_database().await).await;
    holder.run(HOLD).await;
    for push in [PUSH, "SELECT queen.push('q', '1')"] {
        let timed_out = waiter.try_rows(&format!("SET LOCAL lock_timeout = 5; {push}")).await;
        assert_eq!(sqlstate(&timed_out.expect_err("a timeout")), "55P03");
    }
    for (end, codes) in [("cancel", &["57014"][..]), ("terminate", &["57P01", ""])] {
        let (call, frozen) = Frozen::offering(&observer, &waiter, PUSH).await;
        observer.run(&format!("SELECT pg_{end}_backend({})", waiter.pid)).await;
        drop(frozen);
        assert!(codes.contains(&sqlstate(&call.try_result().await.expect_err(end))));
    }
    holder.run("COMMIT").await;
    assert_eq!(observer.stored_ids("q").await["Default"].len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiter_notices_the_death_of_the_postmaster() {
    let cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER]);
    let [observer, holder, waiter] = open(&cluster, &cluster.fresh_database().await).await;
    holder.run(HOLD).await;
    let (call, frozen) = Frozen::offering(&observer, &waiter, PUSH).await;
    let keeps_the_lock = Frozen::when(&observer, &format!("pid = {} AND wait_event = 'ClientRead'", holder.pid)).await;
    let killer = tokio::task::spawn_blocking(move || cluster.kill_postmaster());
    observer.try_rows("SELECT pg_sleep(50)").await.expect_err("a lost connection");
    drop(frozen);
    call.try_result().await.expect_err("a lost connection");
    drop(keeps_the_lock);
    killer.await.expect("all processes have ended");
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn a_deadlock_with_a_waiter_is_found() {
    let [holder, waiter] = open(shared_cluster(), &shared_cluster().fresh_database().await).await;
    let lock = "SET LOCAL deadlock_timeout = 50; SELECT pg_advisory_xact_lock(1)";
    holder.run(HOLD).await;
    waiter.run(&format!("BEGIN; {lock}; {PUSH}")).await;
    let (commit, locked) = (waiter.start("COMMIT"), holder.start(lock));
    let results = [commit.try_result().await, locked.try_result().await];
    assert_eq!(Vec::from_iter(results.iter().filter_map(|one| one.as_ref().err()).map(sqlstate)), ["40P01"]);
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn a_waiter_gets_a_lock_that_its_holder_always_takes_again() {
    let [observer, holder, waiter] = open(shared_cluster(), &shared_cluster().fresh_database().await).await;
    observer.run("CREATE TABLE done ()").await;
    let greedy = holder.start(
        "DO $$ BEGIN WHILE NOT EXISTS (SELECT FROM done) LOOP
             PERFORM queen.push('q', '0'), queen.flush(), pg_sleep(0.002); COMMIT;
         END LOOP; END $$",
    );
    observer.wait_for("SELECT count(*) > 3 FROM queen.segment").await;
    waiter.run(&format!("SET lock_timeout = '50s'; INSERT INTO done DEFAULT VALUES; {PUSH}")).await;
    greedy.result().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn problems_name_the_option_when_commits_keep_queueing() {
    // Other databases have other clocks, and could take the partition's slot.
    let cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER]);
    let [observer, holder, waiter] = open(&cluster, &cluster.database_with_stopped_clock()).await;
    let push = "SELECT queen.push('it''s', '1', 'one')";
    let problems = "FROM queen.problems() WHERE kind = 'commits_queue_up'";
    observer.run(r#"SELECT queen.configure('it''s', '{"overlappingPushes": "parallel"}')"#).await;
    observer.run(push).await;
    let others = [waiter, observer.clone()];
    for round in 0..55 {
        if round == 20 {
            assert_eq!(observer.number(&format!("SELECT count(*) {problems}")).await, 0);
        }
        holder.run(&format!("BEGIN; {push}, queen.flush()")).await;
        let calls = others.each_ref().map(|session| session.start(&format!("{push}, txid_current()")));
        holder.wait_for("SELECT count(*) = 2 FROM pg_locks WHERE NOT granted").await;
        holder.run("SELECT pg_sleep(0.2); COMMIT").await;
        for call in calls {
            call.result().await;
        }
    }
    assert_eq!(
        observer.one(&format!("SELECT concat_ws(' ', queue, details ->> 'partition', count) {problems}")).await,
        "it's one 110"
    );
    observer.run(&observer.one(&format!("SELECT substring(description FROM 'SELECT .*') {problems}")).await).await;
    assert_eq!(observer.number(&format!("SELECT count(*) {problems}")).await, 0);
}
