//! A page of jobs costs the same however many there are.

use crate::support::{Backend, Report, cluster};

async fn with_timers(count: usize) -> Backend {
    let backend = Backend::open(&cluster().database_with_stopped_clock()).await;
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
    let is_long = queen_tests::is_long();
    let [few, many] = [
        with_timers(if is_long { 10_000 } else { 2000 }).await,
        with_timers(if is_long { 1_000_000 } else { 20_000 }).await,
    ];
    let page = |filter: &str, after: &str, rows: &str| {
        format!(r#"queen.list_jobs('{{"state": "scheduled"{filter}}}', {after}, {rows}, 600000)"#)
    };
    let middle = page("", "NULL", "(SELECT least(count(*) / 2, 10000)::int FROM queen.timer)") + " ->> 'next'";
    let jobs = |filter: &str, after: &str| format!("FROM json_array_elements({} -> 'jobs')", page(filter, after, "10"));
    let id = "lpad('77', 32, '0')::uuid";
    let mut calls = vec![
        ("the first page", jobs("", "NULL"), 10),
        ("a page of a small queue", jobs(r#", "queue": "rare""#, "NULL"), 10),
        ("a later page", jobs("", "current_setting('test.after')"), 10),
        ("a later page of a queue", jobs(r#", "queue": "q""#, "current_setting('test.after')"), 10),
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

/// Each queue has 20 running jobs. `idle` has 20 retries in ordered partitions, beside idle ones. `failing` has many retries.
async fn with_received(idle: usize, retries: usize) -> Backend {
    let backend = Backend::open(&cluster().database_with_stopped_clock()).await;
    for statement in [
        format!("SELECT queen.push('idle', '1', n::text) FROM generate_series(1, {idle} + 40) n"),
        // Segments have the same size in both cases.
        format!("SELECT queen.push('failing', '1'), CASE n % 50 WHEN 0 THEN queen.flush() END
               FROM generate_series(1, {retries} + 20) n"),
        format!("SELECT queen.pop('idle', batch => {idle}, max_partitions => 0, auto_ack => true)"),
        format!(
            "SELECT queen.nack(lease_id, transaction_id, error => 'boom', delay => '1 hour')
               FROM (VALUES ('idle', 20), ('failing', {retries})) q (name, jobs), generate_series(1, jobs) n,
                    queen.pop(name, batch => least(n, 1))"
        ),
        "SELECT queen.pop(q, batch => 99, max_partitions => 0, lease_seconds => 3600) FROM unnest('{idle,failing}'::text[]) q".into(),
        format!(
            r#"SELECT set_config('test.after', page ->> 'next', false),
                      set_config('test.id', page #>> '{{jobs,-1,messageId}}', false)
                 FROM queen.list_jobs('{{"queue": "failing", "state": "retrying"}}', NULL, {retries} - 20, 600000) page"#
        ),
        "VACUUM queen.delivery, queen.ready, queen.cursor, queen.parallel_cursor".into(),
    ] {
        backend.run(&statement).await;
    }
    backend
}

#[tokio::test]
async fn running_and_retrying_jobs_are_listed_without_reading_idle_partitions_or_other_retries() {
    let [few, many] = [with_received(400, 400).await, with_received(2000, 2000).await];
    let page = |queue: &str, state: &str, after: &str| {
        let filter = format!(r#"'{{"queue": "{queue}", "state": "{state}"}}'"#);
        (format!("FROM json_array_elements(queen.list_jobs({filter}, {after}, 10, 600000) -> 'jobs')"), 10)
    };
    let mut calls = vec![page("failing", "retrying", "current_setting('test.after')")];
    for queue in ["idle", "failing"] {
        calls.extend(["running", "retrying"].map(|state| page(queue, state, "NULL")));
    }
    let mut report = Report::default();
    for (call, rows) in &calls {
        let sql = format!("SELECT count(*) {call}");
        let cost = async |b: &Backend| b.cost(1, async { assert_eq!(b.number(sql.as_str(), &[]).await, *rows) }).await;
        report.compare(call, 1.5, &few, &many, cost).await;
    }
    // The search for an id depends on the segments and on how late its commit was, but not on retries.
    let after_search = async |b: &Backend| {
        let cost = async |call: &str| {
            let sql = format!("SELECT count(*) FROM (SELECT current_setting('test.id')::uuid) one (id), {call}");
            b.cost(1, async { assert_eq!(b.number(sql.as_str(), &[]).await, 1) }).await
        };
        cost("json_array_elements(queen.job('failing', id) -> 'jobs')").await
            - cost("queen.locate_message('failing', id)").await
    };
    report.compare("one job", 1.5, &few, &many, after_search).await;
    report.assert_within_limits();
}
