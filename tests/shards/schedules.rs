//! Schedules and `job_state` through a router.

use crate::{error_of, queue_of, shared};

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_lives_on_the_shard_of_its_queue() {
    let setup = shared().await;
    let router = setup.session().await;
    for n in 0..2 {
        let (queue, shard) = (queue_of(&router, n, "scheduled").await, setup.shard(n).await);
        let declare =
            |cron: &str| format!("SELECT status FROM queen.schedule('{queue}', 's', '{cron}', '1', runs => 2)");
        assert_eq!(router.one(&declare("0 0 29 2 * Europe/Berlin")).await, "created");
        assert_eq!(router.one(&declare("0 0 29 2 * Europe/Berlin")).await, "unchanged");
        let refusal = error_of(&router, &declare("@daily Mars/Olympus")).await;
        assert_eq!(refusal, ("22023".into(), r#"unknown time zone "Mars/Olympus""#.into()));
        assert_eq!(error_of(&router, &format!("SELECT queen.place('{queue}', 3)")).await.0, "0A000");

        let due = format!(
            "UPDATE queen.timer SET next_run_at = now(), deliver_at = now(), due_at = now() WHERE queue = '{queue}'"
        );
        shard.run(&due).await;
        let of_last_run =
            format!("SELECT queen.job_state(queue, last_message_id) FROM queen.schedules WHERE queue = '{queue}'");
        while router.one(&format!("SELECT runs_left FROM queen.schedules WHERE queue = '{queue}'")).await == "2" {
            router.run("CALL queen.run_timers(100)").await;
        }
        assert_eq!(router.one(&of_last_run).await, "waiting");
        router.run(&format!("SELECT queen.pop('{queue}', auto_ack => true)")).await;
        assert_eq!(router.one(&of_last_run).await, "done");

        let id = router.one(&format!("SELECT queen.run_schedule('{queue}', 's')")).await;
        assert_eq!(shard.one(&format!("SELECT queen.job_state('{queue}', '{id}')")).await, "waiting");
        assert_eq!(router.one(&format!("SELECT queen.unschedule('{queue}', 's')")).await, "t");
        assert_eq!(shard.number(&format!("SELECT count(*) FROM queen.schedules WHERE queue = '{queue}'")).await, 0);
    }
}
