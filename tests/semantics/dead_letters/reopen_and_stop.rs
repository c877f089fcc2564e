//! A decision about a dead letter holds only as long as its reason: a discard until the next failure, and an approval
//! while its plan goes on.

use crate::dead_letters::plans::{create_plan, file_dead_letters, run_replays, set_actor};
use crate::support::Db;

#[tokio::test]
async fn a_discarded_dead_letter_is_pending_after_its_message_fails_again() {
    for parallel in ["none", "all"] {
        let db = Db::new().await;
        db.configure("q", &format!(r#"{{"parallel": "{parallel}"}}"#)).await;
        db.push("q", "a").await;
        let fail = async |error: &str| {
            db.run("SELECT queen.seek('q', 'g', to_timestamp => '-infinity')").await;
            let batch = db.pop("'q', 'g'").await;
            assert_eq!(db.ack_with(&batch, "a", "dlq", &batch.lease, error).await, "ok released dlq");
        };
        fail("'first'").await;
        let id = db.rows("SELECT id FROM queen.dlq()").await;
        db.run(&format!("SELECT queen.dlq_discard('{{{id}}}', 'obsolete', 'not needed')")).await;
        fail("'second'").await;
        fail("'third'").await;
        assert_eq!(db.rows("SELECT id, status, error FROM queen.dlq()").await, format!("{id}|pending|second"));
        let counts = "SELECT status, sum(n) FROM queen.dlq_tally GROUP BY kind, status HAVING sum(n) <> 0";
        assert_eq!(db.rows(counts).await, "pending|1");
        assert_eq!(db.rows("SELECT dlq_id FROM queen.dlq_events(action => 'reopened')").await, id);
    }
}

#[tokio::test]
async fn a_stopped_plan_approves_no_single_replay() {
    let db = Db::new().await;
    db.configure("q", r#"{"parallel": "none", "requireApproval": true}"#).await;
    file_dead_letters(&db, 5).await;
    set_actor(&db, "ada").await;
    let plan = create_plan(&db, ", canary => 1").await;
    set_actor(&db, "bob").await;
    let step = async |function: &str| db.rows(&format!("SELECT queen.{function}('{plan}') ->> 'state'")).await;
    let move_one = "SELECT queen.dlq_move_v1(id) ->> 'result'
                      FROM (SELECT id FROM queen.dead_letter_record WHERE status = 'approved' LIMIT 1) r";
    step("dlq_approve").await;
    step("dlq_run").await;
    assert_eq!(step("dlq_pause_plan").await, "paused");
    assert_eq!(db.sqlstate(move_one).await, "QN022");
    step("dlq_resume_plan").await;
    run_replays(&db).await;
    assert_eq!(step("dlq_plan_status").await, "canary_done");
    assert_eq!(db.sqlstate(move_one).await, "QN022");
    assert_eq!(step("dlq_widen").await, "running");
    assert_eq!(db.rows(move_one).await, "moved");
}
