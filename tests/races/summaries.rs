//! Summaries and counts stay exact while pushes and housekeeping meet in the same partitions.

use queen_tests::session::Session;
use queen_tests::shared_cluster;

const PRODUCERS: i64 = 3;
const PUSHES: i64 = 300;
const PROBLEMS: &str = "SELECT ARRAY(SELECT problem FROM queen.verify())";
const STORED: &str = "SELECT coalesce(sum(frames), 0) FROM queen.segment";

#[tokio::test]
async fn no_append_escapes_the_summaries() {
    for parallel in ["none", "all"] {
        let cluster = shared_cluster();
        let db = cluster.fresh_database().await;
        let (keeper, observer) = (Session::open(cluster, &db).await, Session::open(cluster, &db).await);
        keeper.run("SET queen.summary_min_partitions = 1").await;
        keeper
            .run(&format!(r#"SELECT queen.configure('q', '{{"parallel": "{parallel}"}}'); SELECT queen.pop('q', 'g')"#))
            .await;
        let mut producers = Vec::new();
        for _ in 0..PRODUCERS {
            let session = Session::open(cluster, &db).await;
            let call = session.start(&format!(
                "DO $$ BEGIN FOR n IN 1..{PUSHES} LOOP
                     PERFORM queen.push('q', '1', 'k' || n % (1 + n / 10)), pg_sleep(0.002);
                     IF n % 10 = 0 THEN PERFORM queen.flush(); ROLLBACK; ELSE COMMIT; END IF;
                 END LOOP; END $$"
            ));
            producers.push((session, call));
        }
        let is_running = || producers.iter().any(|(_, call)| !call.is_finished());
        let summarize = async {
            while is_running() {
                keeper.run("SELECT queen.maintain()").await;
            }
        };
        let compare = async {
            while is_running() {
                assert_eq!(observer.one(PROBLEMS).await, "{}");
                let before = observer.number(STORED).await;
                let pending = observer.number("SELECT pending FROM queen.consumer_groups").await;
                // An open append before a committed one counts, too.
                assert!((before..=observer.number(STORED).await + PRODUCERS).contains(&pending), "{before}, {pending}");
            }
        };
        tokio::join!(summarize, compare);
        keeper.run("SELECT queen.maintain()").await;
        assert_eq!(observer.one(PROBLEMS).await, "{}");
        assert_eq!(observer.number("SELECT messages FROM queen.queue_summary").await, PRODUCERS * PUSHES * 9 / 10);
    }
}
