//! Runs the loops for a batch from the guides for SQL and HTTP.

use queen_tests::session::Session;
use queen_tests::shared_cluster;
use queen_tests::sidecar::Sidecar;
use std::process::{Child, Command};

/// The module that the loops import. Parcels 4 and 7 always fail, and every fifth one fails once.
const SHOP: &str = r#"
import os, sys, types, psycopg
log = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)
def ship_parcel(n):
    log.execute("INSERT INTO run (parcel) VALUES (%s)", [n])
    runs = log.execute("SELECT count(*) FROM run WHERE parcel = %s", [n]).fetchone()[0]
    if n in (4, 7) or (n % 5 == 0 and runs == 1):
        raise TimeoutError(f"parcel {n}")
sys.modules["shop"] = types.SimpleNamespace(ship=ship_parcel)
"#;

struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

async fn assert_each_parcel_gets_its_own_retries(guide: &str) {
    let (cluster, database) = (shared_cluster(), shared_cluster().fresh_database().await);
    let (http, session) = (Sidecar::start(cluster, &database), Session::open(cluster, &database).await);
    let setup = r#"CREATE TABLE run (n serial, parcel int);
        SELECT queen.configure('parcels', '{"retryBackoff": "none"}');
        SELECT queen.push('parcels', to_jsonb(n), (ARRAY['Default', 'a', 'b'])[n % 3 + 1]) FROM generate_series(1, 60) n"#;
    session.run(setup).await;

    let block = guide.split("```").find(|block| block.contains("def ship_batch")).unwrap();
    let url =
        format!("host={} port={} user=postgres dbname={database}", cluster.socket_dir().display(), cluster.port());
    let program = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../target/python/bin/python"))
        .args(["-c", &block.replacen("python", SHOP, 1)])
        .envs([("DATABASE_URL", url.as_str()), ("QUEEN_URL", http.url()), ("no_proxy", "*")])
        .spawn();
    let _program = Running(program.expect("this test needs Python packages: make python-packages"));
    session.wait_for("SELECT EXISTS (SELECT FROM queen.consumer_groups WHERE pending + processing = 0)").await;

    let runs = session.rows("SELECT count(*) FROM run GROUP BY parcel ORDER BY parcel").await.concat();
    let expected = (1..=60).map(|n| if [4, 7].contains(&n) { 13 } else { 1 + i32::from(n % 5 == 0) });
    assert_eq!(runs, expected.map(|count| Some(count.to_string())).collect::<Vec<_>>());
    let overtaken = "SELECT count(*) FROM run a JOIN run b ON a.parcel % 3 = b.parcel % 3
                      WHERE a.parcel % 3 > 0 AND a.parcel > b.parcel AND a.n < b.n";
    assert_eq!(session.number(overtaken).await, 0);
    let errors = session.one("SELECT string_agg(error, ' ' ORDER BY error) FROM queen.dlq('parcels')").await;
    assert_eq!(errors, "TimeoutError: parcel 4 TimeoutError: parcel 7");
}

#[tokio::test]
async fn the_loop_in_sql_retries_each_message_by_itself_and_skips_none() {
    assert_each_parcel_gets_its_own_retries(include_str!("../../docs/guides/consume.md")).await;
}

#[tokio::test]
async fn the_loop_over_http_retries_each_message_by_itself_and_skips_none() {
    assert_each_parcel_gets_its_own_retries(include_str!("../../docs/guides/http.md")).await;
}
