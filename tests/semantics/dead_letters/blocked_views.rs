//! What views, counts, results and flows say of a blocked key, whose replay runs and ends ahead of the cursor.

use crate::outcomes::results::POP;
use crate::support::Db;

const REWIND: &str = "SELECT queen.seek('q', 'g', to_timestamp => '-infinity')";
const DISCARD: &str = "SELECT queen.dlq_discard(ARRAY(SELECT id FROM queen.dlq()), 'test', 'n')";

impl Db {
    async fn let_group_block(&self) {
        self.configure("q", r#"{"replayTo": "group"}"#).await;
        self.run(
            r#"SELECT queen.configure_group('q', 'g', '{"blockOnDeadLetter": true}', subscription_mode => 'all')"#,
        )
        .await;
    }

    /// Pushes to the key `k`, and lets the first message block it for the group `g`.
    pub async fn block_first_of(&self, transaction_ids: &[&str]) {
        self.let_group_block().await;
        for id in transaction_ids {
            self.enqueue(id, ", partition => 'k'").await;
        }
        self.settle_next("dlq").await;
    }

    /// Returns an expression for each message, of its row `m`, its `job_result` `r` and its `offset_state` `o`.
    async fn of_each_message(&self, group: &str, expression: &str) -> String {
        self.rows(&format!(
            r#"SELECT string_agg({expression}, ' ' ORDER BY m."offset")
                 FROM queen.messages('q') m JOIN queen.partition p USING (partition_id), queen.subscription s,
                      queen.job_result('q', m.message_id, s.name) r, queen.offset_state(s.gid, p.pid, m."offset") o
                WHERE s.name = '{group}'"#
        ))
        .await
    }

    /// `counts` are pending, processing, due, and whether the group has work.
    async fn expect_key(&self, group: &str, offsets: &str, results: &str, counts: &str) {
        assert_eq!(self.of_each_message(group, "coalesce(o.outcome, o.state)").await, offsets);
        assert_eq!(self.of_each_message(group, "coalesce(r.result_text, r.outcome, r.state)").await, results);
        let of_group = format!("WHERE queue = 'q' AND consumer_group = '{group}'");
        let depth =
            format!("SELECT pending, processing, due, queen.has_work('q', '{group}') FROM queen.depths() {of_group}");
        assert_eq!(self.rows(&depth).await, counts, "{offsets}");
        let listed = format!(
            r#"SELECT count(*) FILTER (WHERE state <> 'running'), count(*) FILTER (WHERE state = 'running')
                 FROM json_to_recordset(queen.list_jobs('{{"queue": "q", "consumerGroup": "{group}"}}') -> 'jobs') j (state text)"#
        );
        for query in [format!("SELECT pending, processing FROM queen.group_partitions {of_group}"), listed] {
            assert_eq!(self.rows(&query).await, counts[..3], "{offsets}: {query}");
        }
        assert_eq!(self.rows("SELECT problem FROM queen.verify()").await, "");
    }
}

#[tokio::test]
async fn all_readers_follow_a_replay_ahead_of_the_cursor() {
    let db = Db::new().await;
    db.block_first_of(&["a", "b"]).await;
    db.expect_key("g", "dead blocked", "dead waiting", "1|0|0|f").await;
    db.replay_open().await;
    db.expect_key("g", "dead waiting waiting", "waiting waiting waiting", "2|0|2|t").await;
    let replay = db.pop(POP).await;
    db.expect_key("g", "dead waiting in_progress", "running waiting running", "1|1|1|t").await;
    assert_eq!(db.of_each_message("g", "m.status").await, "completed pending processing");
    db.run(&format!("SELECT queen.nack('{}', '{}', 'no', delay => '1 hour')", replay.lease, replay.ids)).await;
    db.expect_key("g", "dead resting resting", "waiting waiting waiting", "2|0|1|t").await;
    assert_eq!(db.of_each_message("g", "coalesce(r.error, '-')").await, "no - no");
    db.run(r#"SELECT queen.run_now('q', message_id, 'g') FROM queen.messages('q') WHERE "offset" = 0"#).await;
    db.settle_next("dlq").await;
    db.expect_key("g", "dead blocked dead", "dead waiting dead", "1|0|0|f").await;
    db.replay_open().await;
    db.return_next(7).await;
    db.expect_key("g", "dead waiting dead completed", "7 waiting 7 7", "1|0|1|t").await;
    assert_eq!(db.of_each_message("g", "m.status").await, "completed pending completed completed");
    db.return_next(8).await;
    db.expect_key("g", "dead completed dead completed", "7 8 7 7", "0|0|0|f").await;
}

#[tokio::test]
async fn an_id_leads_to_the_substitute_in_a_rebuild_and_a_second_reading() {
    let db = Db::new().await;
    db.block_first_of(&["a", "b"]).await;
    db.replay_open().await;
    db.return_next(7).await;
    db.settle_next("dlq").await;
    db.run(DISCARD).await;
    db.run(r#"SELECT queen.declare_events('q', 'again', '{"handlers": [{"types": ["*"]}], "rebuildOf": "g"}')"#).await;
    db.run(REWIND).await;
    for group in ["g", "again"] {
        db.expect_key(group, "waiting waiting waiting", "waiting waiting waiting", "2|0|2|t").await;
        let replay = db.pop(&format!("'q', '{group}'")).await;
        db.expect_key(group, "skipped waiting in_progress", "running waiting running", "1|1|1|t").await;
        let states = db.of_each_message(group, "queen.job_state('q', m.message_id, s.name)").await;
        assert_eq!(states, "running waiting running");
        db.run(&format!("SELECT queen.ack_with_result('{}', '{}', '9')", replay.lease, replay.ids)).await;
        assert_eq!(db.pop(&format!("'q', '{group}'")).await.ids, "");
        db.expect_key(group, "skipped skipped completed", "9 skipped 9", "0|0|0|f").await;
    }
}

#[tokio::test]
async fn events_that_have_failed_together_do_not_wait_behind_the_first() {
    let db = Db::new().await;
    db.let_group_block().await;
    for id in ["a", "b", "c"] {
        db.enqueue(id, ", partition => 'k'").await;
    }
    let batch = db.pop("'q', 'g', batch => 2").await;
    let ids = "ARRAY(SELECT message_id FROM queen.messages('q') WHERE status = 'processing')";
    db.run(&format!(r#"SELECT queen.fail_once('{}', {ids}, '{{"error": "no"}}')"#, batch.lease)).await;
    db.expect_key("g", "dead dead blocked", "dead dead waiting", "1|0|0|f").await;
    db.replay_open().await;
    db.return_next(7).await;
    assert_eq!(db.rows("SELECT pending FROM queen.consumer_groups").await, "2");
}

#[tokio::test]
async fn a_flow_ends_with_a_replay_that_the_cursor_has_not_reached() {
    let db = Db::new().await;
    db.let_group_block().await;
    let flow = db.open_flow("").await;
    db.run(&format!("SELECT queen.configure_flow({flow}, stop_on_failure => true)")).await;
    db.add_member(&flow, ", partition => 'k'").await;
    db.seal(&flow).await;
    db.enqueue("follower", ", partition => 'k'").await;
    db.settle_next("dlq").await;
    db.replay_open().await;
    db.settle_next("release").await;
    assert_eq!(db.last_jobs().await, "");
    db.return_next(7).await;
    assert_eq!(db.last_jobs().await, "1 completed, 1 total");
    for call in ["", REWIND] {
        db.run(call).await;
        assert_eq!(db.rows(&format!("SELECT result FROM queen.flow_members({flow})")).await, "7");
    }
}

#[tokio::test]
async fn a_discarded_event_that_will_be_skipped_makes_no_push_a_duplicate() {
    let db = Db::new().await;
    db.let_group_block().await;
    let push = "SELECT status FROM queen.push('q', '1', 'k', 'a', unique_until => 'started')";
    db.run(push).await;
    db.settle_next("dlq").await;
    db.run(DISCARD).await;
    db.run(REWIND).await;
    assert_eq!([db.rows(push).await, db.rows(push).await], ["queued", "duplicate"]);
}

#[tokio::test]
async fn verify_finds_a_key_that_is_stuck_or_hidden() {
    let db = Db::new().await;
    db.block_first_of(&["a", "b"]).await;
    let replay = "SELECT queen.dlq_move_v1(id) FROM queen.dlq(); SELECT queen.pop('q', 'g')";
    for (damage, problem) in [
        ("DELETE FROM queen.ready", "blocked_keys does not show"),
        (&format!("{replay}; DELETE FROM queen.substitute"), "twice"),
    ] {
        db.run(&format!("BEGIN; {damage}")).await;
        assert!(db.rows("SELECT problem FROM queen.verify()").await.contains(problem), "{damage}");
        db.run("ROLLBACK").await;
    }
    db.run(&format!("{DISCARD}; DELETE FROM queen.ready WHERE due_at < '9999-01-01'")).await;
    assert!(db.rows("SELECT problem FROM queen.verify()").await.contains("is stuck"));
    assert_eq!(db.pop("'q', 'g', partition => 'k'").await.ids, "b");
    assert_eq!(db.rows("SELECT problem FROM queen.verify()").await, "");
}

#[tokio::test]
async fn a_failed_replay_does_not_look_completed_after_a_seek_past_the_next_one() {
    for (reads_again, outcomes) in [(false, "dead dead skipped"), (true, "skipped skipped skipped")] {
        let db = Db::new().await;
        db.block_first_of(&["a"]).await;
        db.replay_open().await;
        db.settle_next("dlq").await;
        db.replay_open().await;
        if reads_again {
            db.run(REWIND).await;
        }
        db.pop(POP).await;
        db.run("SELECT queen.seek('q', 'g', to_end => true)").await;
        assert_eq!(db.of_each_message("g", "o.outcome").await, outcomes);
    }
}

#[tokio::test]
async fn a_cancel_behind_a_passed_replay_does_not_make_it_pending() {
    let db = Db::new().await;
    db.block_first_of(&["a", "b"]).await;
    db.run("SELECT queen.dlq_move_v1(id) FROM queen.dlq()").await;
    db.settle_next("completed").await;
    let last = db.enqueue("c", ", partition => 'k'").await;
    db.configure("q", r#"{"parallel": "all"}"#).await;
    db.run("SELECT queen.configure_group('q', 'other', subscription_mode => 'all')").await;
    let counts = "SELECT p.pending, d.pending, d.due FROM queen.group_partitions p
                    JOIN queen.depths() d USING (queue, consumer_group) WHERE queue = 'q' ORDER BY consumer_group";
    // `g` has got the replay in the place of `a`, and it is not meant for `other`.
    assert_eq!(db.rows(counts).await, "2|2|2\n3|3|3");
    db.run(&format!("SELECT queen.cancel('q', {last}, 'g'), queen.cancel('q', {last}, 'other')")).await;
    assert_eq!(db.rows(counts).await, "1|1|1\n2|2|2");
    for (group, rest) in [("g", "b"), ("other", "a b")] {
        assert_eq!(db.pop(&format!("'q', '{group}', 9, auto_ack => true")).await.ids, rest);
    }
    assert_eq!(db.rows(counts).await, "0|0|0\n0|0|0");
}
