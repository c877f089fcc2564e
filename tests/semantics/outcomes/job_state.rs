//! `queen.job_state`: what a producer can learn about its message.

use crate::support::Db;

const FAIL_FOR_GOOD: &str = "SELECT queen.nack(lease_id, transaction_id, 'no', status => 'dlq') FROM queen.pop('q')";

impl Db {
    async fn push_job(&self, more_arguments: &str) -> String {
        self.rows(&format!("SELECT message_id FROM queen.push('q', '1'{more_arguments})")).await
    }

    async fn job_state(&self, id: &str) -> String {
        self.rows(&format!("SELECT queen.job_state('q', '{id}')")).await
    }
}

#[queen_tests::on_both_engines]
async fn a_producer_sees_each_state() {
    let db = Db::new().await;
    let producer = db.session().await;
    producer.run("SET ROLE queen_producer").await;
    let id = producer.push_job(", transaction_id => 'a', delay => '1 hour'").await;
    assert_eq!(producer.job_state(&id).await, "scheduled");
    db.run("UPDATE queen.timer SET deliver_at = now(), due_at = now()").await;
    db.run("CALL queen.run_timers(60000)").await;
    assert_eq!(producer.job_state(&id).await, "waiting");
    db.retry_at_once("q").await;
    let batch = db.pop("'q'").await;
    assert_eq!(producer.job_state(&id).await, "running");
    db.ack(&batch, "a", "failed").await;
    assert_eq!(producer.job_state(&id).await, "waiting", "between attempts");
    db.pop("'q'").await;
    db.expire_leases().await;
    assert_eq!(producer.job_state(&id).await, "waiting", "after the end of its lease");
    db.ack(&db.pop("'q'").await, "a", "completed").await;
    assert_eq!(producer.job_state(&id).await, "done");

    let dead = producer.push_job("").await;
    db.run(FAIL_FOR_GOOD).await;
    assert_eq!(producer.job_state(&dead).await, "dead");
    assert_eq!(producer.job_state(&id).await, "done");
    for other in [format!("'other', '{id}'"), "'q', gen_random_uuid()".to_owned()] {
        assert_eq!(producer.rows(&format!("SELECT queen.job_state({other})")).await, "unknown");
    }
    db.run("SET queen.tenant = '00000000-0000-0000-0000-000000000002'").await;
    assert_eq!(db.job_state(&id).await, "unknown");
}

#[queen_tests::on_both_engines]
async fn each_group_has_its_own_state() {
    let db = Db::new().await;
    let id = db.push_job("").await;
    let of = async |group: &str| db.rows(&format!("SELECT queen.job_state('q', '{id}', '{group}')")).await;
    assert_eq!(of("g").await, "waiting", "before any worker has started");
    db.run(&FAIL_FOR_GOOD.replace("'q'", "'q', 'g', subscription_mode => 'all'")).await;
    db.run("SELECT queen.ack_lease(lease_id) FROM queen.pop('q', 'h', subscription_mode => 'all')").await;
    assert_eq!([of("g").await, of("h").await, of("misspelt").await], ["dead", "done", "unknown"]);
    assert_eq!(db.sqlstate(&format!("SELECT queen.job_state('q', '{id}')")).await, "22023");
}

#[queen_tests::on_both_engines]
async fn a_replayed_dead_letter_has_the_state_of_its_replay() {
    let db = Db::new().await;
    let id = db.push_job(", 'p', 'own id'").await;
    for replay in ["dlq_move_v1(id)", "dlq_repair(id, '2', 'corrected')"] {
        db.run(FAIL_FOR_GOOD).await;
        assert_eq!(db.job_state(&id).await, "dead");
        db.run(&format!("SELECT queen.{replay} FROM queen.dlq()")).await;
        assert_eq!(db.job_state(&id).await, "waiting", "{replay}");
    }
    db.run("SELECT queen.ack_lease(lease_id) FROM queen.pop('q')").await;
    assert_eq!(db.job_state(&id).await, "done");
}

#[queen_tests::on_both_engines]
async fn a_dead_letter_stays_dead_when_it_is_discarded_and_its_message_removed() {
    let db = Db::new().await;
    let dead = db.push_job("").await;
    db.run(FAIL_FOR_GOOD).await;
    let done = db.push_job("").await;
    db.run("SELECT queen.ack_lease(lease_id) FROM queen.pop('q')").await;
    db.run("SELECT queen.dlq_discard(ARRAY[id], 'obsolete', 'note') FROM queen.dlq()").await;
    assert_eq!(db.job_state(&dead).await, "dead");
    db.configure("q", r#"{"retentionEnabled": true, "retentionSeconds": 1, "dedupWindowSeconds": 0}"#).await;
    db.age("q", 3600).await;
    db.run("SELECT queen.maintain()").await;
    assert_eq!([db.job_state(&dead).await, db.job_state(&done).await], ["dead", "unknown"]);
}

#[queen_tests::on_parallel_engine]
async fn a_cancelled_job_is_not_reported_as_done() {
    let db = Db::new().await;
    for more_arguments in ["", ", delay => '1 hour'"] {
        let id = db.push_job(more_arguments).await;
        assert_eq!(db.rows(&format!("SELECT queen.cancel('q', '{id}')")).await, "cancelled");
        assert_eq!(db.job_state(&id).await, "unknown");
    }
}

#[queen_tests::on_both_engines]
async fn an_old_snapshot_does_not_take_a_failure_for_a_success() {
    let db = Db::new().await;
    let (id, reader) = (db.push_job("").await, db.session().await);
    reader.run("BEGIN ISOLATION LEVEL REPEATABLE READ").await;
    assert_eq!(reader.job_state(&id).await, "waiting");
    db.run(FAIL_FOR_GOOD).await;
    assert_eq!(reader.job_state(&id).await, "dead");
    db.run("SELECT queen.dlq_move_v1(id) FROM queen.dlq()").await;
    assert_eq!(reader.job_state(&id).await, "waiting");
    assert_eq!(reader.rows("SELECT pg_current_xact_id_if_assigned()").await, "~", "it has written nothing");
}

#[queen_tests::on_both_engines]
async fn a_transaction_sees_its_own_push_without_storing_it() {
    let db = Db::new().await;
    db.run("BEGIN").await;
    let id = db.push_job("").await;
    assert_eq!(db.job_state(&id).await, "waiting");
    assert_eq!(db.rows("SELECT queen.flush()").await, "1");
    db.run("ROLLBACK").await;
    assert_eq!(db.job_state(&id).await, "unknown");
}

#[tokio::test]
async fn a_schedule_that_has_not_run_has_no_state() {
    let db = Db::new().await;
    db.run("SELECT queen.schedule('q', 's', '0 0 29 2 *', '1')").await;
    assert_eq!(db.rows("SELECT queen.job_state(queue, last_message_id) IS NULL FROM queen.schedules").await, "t");
}

#[tokio::test]
async fn a_repeatable_read_transaction_that_has_written_sees_that_a_scheduled_job_is_done() {
    let db = Db::new().await;
    let id = db.rows("SELECT message_id FROM queen.push('q', '1', delay => '0')").await;
    let old = db.session().await;
    old.run("BEGIN ISOLATION LEVEL REPEATABLE READ; CREATE TABLE written ()").await;
    db.run("CALL queen.run_timers()").await;
    db.pop("'q', auto_ack => true").await;
    assert_eq!(old.rows(&format!("SELECT queen.job_state('q', '{id}')")).await, "done");
}
