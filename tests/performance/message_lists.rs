//! Pages, time ranges and filters of messages cost the same with few and with many idle keys.

use crate::support::{Backend, Report, cluster};

/// Gives each key a completed message. The table `middle` has the one in the middle of the list.
async fn with_idle_keys(keys: usize) -> Backend {
    let backend = Backend::open(&cluster().database_with_stopped_clock()).await;
    backend
        .run(&format!("SELECT count(queen.push('q', '1', partition => 'k' || n)) FROM generate_series(1, {keys}) n"))
        .await;
    let complete = "SELECT count(queen.ack_lease(lease_id))
                      FROM (SELECT DISTINCT lease_id
                              FROM queen.pop('q', 'g', batch => 50, max_partitions => 50, subscription_mode => 'all')) l";
    while backend.number(complete, &[]).await > 0 {}
    backend.run("SELECT queen.maintain()").await;
    backend
        .run(&format!("CREATE TABLE middle AS SELECT * FROM queen.messages('q', skip => {keys} / 2, max_rows => 1)"))
        .await;
    backend.run("VACUUM queen.ready").await;
    backend
}

#[tokio::test]
async fn pages_and_filters_cost_the_same_with_600_and_3_000_idle_keys() {
    let (few, many) = (with_idle_keys(600).await, with_idle_keys(3000).await);
    let mut report = Report::default();
    for call in [
        "messages('q', max_rows => 10, after => m.page_cursor)",
        r#"messages(max_rows => 10, "to" => m.created_at)"#,
        "messages('q', status => 'pending')",
        "messages('q', status => 'processing')",
        "messages('q', status => 'dead_letter')",
        "search_messages('$ == 1', after => m.page_cursor, max_rows => 10, max_ms => 60000)",
        "rate('q', now() - interval '2 days', '1 hour', now() - interval '1 day')",
        "tail_messages('q', after => (queen.tail_messages('q')).next)",
    ] {
        let sql = format!("SELECT count(*) FROM middle m, queen.{call} f");
        report.compare(call, 1.5, &few, &many, async |backend| backend.cost(1, backend.run(&sql)).await).await;
    }
    report.assert_within_limits();
}

#[tokio::test]
async fn a_lookup_by_id_does_not_search_each_key_that_shares_its_tag() {
    let names =
        "SELECT 'k' || n AS name FROM (SELECT generate_series(1, 2000000) AS n) s WHERE hashtext('k' || n) & 65535 = 0";
    let with_keys = async |keys: usize| {
        let backend = Backend::open(&cluster().database_with_stopped_clock()).await;
        backend.run("CREATE TABLE pushed (id uuid)").await;
        for row in backend.client.query(&format!("{names} LIMIT {keys}"), &[]).await.unwrap() {
            let push = format!("queen.push('q', '1', partition => '{}')", row.get::<_, &str>(0));
            backend.run(&format!("DELETE FROM pushed; INSERT INTO pushed SELECT message_id FROM {push}")).await;
        }
        backend
    };
    let (few, many) = (with_keys(2).await, with_keys(16).await);
    let sql = "SELECT queen.job_result('q', id) FROM pushed";
    let mut report = Report::default();
    report.compare(sql, 2.0, &few, &many, async |backend| backend.cost(1, backend.run(sql)).await).await;
    report.assert_within_limits();
}
