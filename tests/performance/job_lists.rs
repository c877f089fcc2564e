//! A page of scheduled jobs costs the same however many there are, even if all are due at one instant.

use crate::support::{Backend, Report, cluster};

async fn with_timers(count: usize) -> Backend {
    let backend = Backend::open(&cluster().fresh_database().await).await;
    // Pushes would take ten times as long.
    let fill = format!(
        "INSERT INTO queen.timer (tenant, queue, timer_key, partition, deliver_at, due_at, message_id, payload, is_encrypted,
                                  is_from_http, created_at, updated_at)
         SELECT queen.current_tenant(), CASE WHEN n > {count} - 20 THEN 'rare' ELSE 'q' END, lpad(n::text, 7, '0'), 'Default',
                now() + '1 day', now() + '1 day', lpad(n::text, 32, '0')::uuid, '1', false, false, now(), now() + n * interval '1 us'
           FROM generate_series(1, {count}) n"
    );
    backend.run(&fill).await;
    backend
}

#[tokio::test]
async fn scheduled_jobs_are_listed_and_found_without_reading_the_others() {
    let is_long = std::env::var_os("QUEEN_LONG").is_some();
    let [few, many] = [
        with_timers(if is_long { 10_000 } else { 2000 }).await,
        with_timers(if is_long { 1_000_000 } else { 20_000 }).await,
    ];
    let middle =
        "(SELECT page_cursor FROM queen.scheduled_job('q', (SELECT lpad((max(timer_key)::int / 2)::text, 7, '0')
                     FROM queen.timer WHERE tenant = queen.current_tenant() AND queue = 'q'), false))";
    let id = "lpad('77', 32, '0')::uuid";
    let mut calls = vec![
        ("the first page", "FROM queen.jobs('scheduled', max_rows => 10)".to_owned(), 10),
        ("a page of a small queue", "FROM queen.jobs('scheduled', 'rare', max_rows => 10)".to_owned(), 10),
        ("a later page", "FROM queen.jobs('scheduled', NULL, NULL, current_setting('test.after'), 10)".to_owned(), 10),
        (
            "a later page of a queue",
            "FROM queen.jobs('scheduled', 'q', NULL, current_setting('test.after'), 10)".to_owned(),
            10,
        ),
        ("one job", format!("WHERE queen.job('q', {id}) IS NOT NULL"), 1),
        ("a search by key", "FROM json_array_elements(queen.find_jobs('0000077') -> 'scheduled')".to_owned(), 1),
        ("a search by id", format!("FROM json_array_elements(queen.find_jobs({id}::text) -> 'scheduled')"), 1),
        ("the count of a small queue", "FROM queen.job_counts('rare') WHERE scheduled = 20".to_owned(), 1),
    ];
    calls.extend(is_long.then(|| ("the count", "FROM queen.job_counts() WHERE scheduled = 10000".to_owned(), 1)));
    let mut report = Report::default();
    for statistics in ["SELECT", "ANALYZE queen.timer"] {
        for backend in [&few, &many] {
            backend.run(&format!("{statistics}; SELECT set_config('test.after', {middle}, false)")).await;
        }
        for (name, call, rows) in &calls {
            let sql = format!("SELECT count(*) {call}");
            let cost =
                async |b: &Backend| b.cost(1, async { assert_eq!(b.number(sql.as_str(), &[]).await, *rows) }).await;
            report.compare(name, 1.8, &few, &many, cost).await;
        }
    }
    report.assert_within_limits();
}
