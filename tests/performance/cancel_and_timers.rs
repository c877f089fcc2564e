//! Cancelling, scheduling and firing one message cost the same with ten times as many partitions or timers.

use crate::support::{Backend, Report, cluster};

/// Returns a small and a large database, in which `fill` has run for each `n` from 1 to their size.
async fn cases(size: usize, fill: &str) -> [Backend; 2] {
    let open = async |size: usize| {
        let backend = Backend::open(&cluster().database_with_stopped_clock()).await;
        backend.run(r#"SELECT queen.configure('q', '{"parallel": "all"}')"#).await;
        backend.run(&format!("SELECT count({fill}) FROM generate_series(1, {size}) n")).await;
        backend
    };
    [open(size).await, open(size * 10).await]
}

/// Returns the cost of cancelling the message of `push`.
async fn cancel(backend: &Backend, push: &str) -> f64 {
    let id: uuid::Uuid = backend.client.query_one(&format!("SELECT message_id FROM {push}"), &[]).await.unwrap().get(0);
    let sql = format!("SELECT count(*) WHERE queen.cancel('q', '{id}') = 'cancelled'");
    backend.cost(1, async { assert_eq!(backend.number(sql.as_str(), &[]).await, 1) }).await
}

#[tokio::test]
async fn cancel_does_not_depend_on_the_number_of_partitions() {
    let [few, many] = cases(300, "queen.push('q', '1', n::text)").await;
    let mut report = Report::default();
    for partition in ["Default", "last"] {
        let push = format!("queen.push('q', '1', '{partition}')");
        report.compare(&format!("cancel in {partition}"), 1.3, &few, &many, async |b| cancel(b, &push).await).await;
    }
    let unknown = async |b: &Backend| b.cost(1, b.run("SELECT queen.cancel('q', gen_random_uuid())")).await;
    report.compare("cancel of an unknown id", 1.3, &few, &many, unknown).await;
    report.assert_within_limits();
}

#[tokio::test]
async fn one_timer_does_not_depend_on_the_others_of_its_instant() {
    let at = "deliver_at => date_trunc('year', now()) + interval '2 years'";
    let fill = format!(
        "set_config('queen.timer_horizon_days', '1000', false) || queen.push('q', '1', transaction_id => n::text, {at})::text"
    );
    let [few, many] = cases(500, &fill).await;
    let mut report = Report::default();
    for statistics in ["SELECT", "ANALYZE queen.timer"] {
        few.run(statistics).await;
        many.run(statistics).await;
        for key in ["NULL", "'k'"] {
            let push = format!("queen.push('q', '1', timer_key => {key}, {at})");
            report.compare(&format!("cancel, key {key}"), 1.5, &few, &many, async |b| cancel(b, &push).await).await;
        }
        let repeat = format!("SELECT queen.push('q', '1', transaction_id => '400', {at})");
        report.compare("a repeated push", 1.5, &few, &many, async |b| b.cost(1, b.run(&repeat)).await).await;
    }
    report.assert_within_limits();
}

#[tokio::test]
async fn a_timer_does_not_wait_behind_the_backlog_of_another_queue() {
    let mut report = Report::default();
    let [few, many] = cases(3000, "queen.push('q', '1', delay => '0')").await;
    let until_stored = async |b: &Backend| {
        b.run("SELECT queen.push('other', '1', delay => '0')").await;
        let mut cost = 0.0;
        while b.number("SELECT count(*) FROM queen.timer WHERE queue = 'other'", &[]).await > 0 {
            cost += b.cost(1, b.run("CALL queen.run_timers(0)")).await;
        }
        // One measurement is enough, and more would use up the backlog.
        vec![cost; 5]
    };
    for statistics in ["SELECT", "ANALYZE queen.timer"] {
        few.run(statistics).await;
        many.run(statistics).await;
        report.ratio("a timer behind a backlog", 1.5, until_stored(&few).await, until_stored(&many).await);
    }
    report.assert_within_limits();
}
