//! A backend whose memory runs out, as with `vm.overcommit_memory = 2`. No other session may notice.

use crate::twin::{Twin, differs, outcome, same};
use queen_tests::session::Session;
use queen_tests::{Cluster, NO_BACKGROUND_WORKER};

/// Opens a session that can allocate only this many more megabytes.
async fn session_with(twin: &Twin<'_>, megabytes: u64) -> Session {
    let session = twin.session().await;
    session.run(&format!("SET jit = off; BEGIN; {}; ROLLBACK", twin.push(1))).await;
    let status = std::fs::read_to_string(format!("/proc/{}/status", session.pid)).expect("the backend's status");
    let used =
        status.lines().find_map(|line| line.strip_prefix("VmSize:")?.trim().strip_suffix(" kB")?.parse::<u64>().ok());
    let limit = (used.expect("the backend's size") << 10) + (megabytes << 20);
    // Only PostgreSQL's own user may lower the limit without a capability.
    session
        .run(&format!("COPY (SELECT) TO PROGRAM 'cat >/dev/null; prlimit --pid {} --as={limit}'", session.pid))
        .await;
    session
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_stores_more_than_fits_into_memory() {
    let cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER]);
    same(&cluster, ["ok", "80000"], async |twin| {
        let (payload, rows) = ("to_jsonb(repeat('x', 1000) || n)", "generate_series(1, 80000) n");
        let import = twin.choose(
            format!("INSERT INTO job (key, payload) SELECT n, {payload} FROM {rows}"),
            format!("SELECT count(queen.push('q', {payload}, transaction_id => n::text)) FROM {rows}"),
        );
        let outcome = outcome(session_with(&twin, 60).await.start(&import)).await;
        [
            outcome,
            twin.admin.one(&twin.choose("SELECT count(*) FROM job", "SELECT pending FROM queen.consumer_groups")).await,
        ]
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_is_too_large_fails_alone() {
    let cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER]);
    let expected = ["53200, goes on", "53200, ends", "53200, ends"];
    differs(&cluster, expected, "ends its session", async |twin| {
        let items = r#"'[' || repeat('{"queue":"q","payload":1},', 300000) || '{"queue":"q","payload":1}]'"#;
        let call = twin.choose(
            format!("INSERT INTO job (payload) SELECT jsonb_array_elements(({items})::jsonb)"),
            format!("SELECT count(*) FROM queen.push_batch(({items})::json)"),
        );
        let session = session_with(&twin, 60).await;
        let outcome = outcome(session.start(&call)).await;
        let goes_on = session.try_rows("SELECT").await.is_ok();
        twin.admin.run(&twin.push(2)).await;
        assert_eq!(twin.stored(&twin.admin).await, "2");
        format!("{outcome}, {}", if goes_on { "goes on" } else { "ends" })
    })
    .await;
}
