//! All databases of a server use the same shared memory for shared appends, with which one session appends the messages
//! of others. Each message must still be stored in its own database.

use queen_tests::session::Session;
use queen_tests::shared_cluster;
use std::sync::Arc;
use tokio::sync::Barrier;

const SESSIONS: usize = 16;
const EACH: usize = 60;

/// Creates a database with this oid, whose first partition will get the key `pid`.
fn create_database(oid: u32, pid: i64) -> String {
    let name = format!("oid{oid}");
    let cluster = shared_cluster();
    cluster.psql(queen_tests::SUPERUSER, &format!("CREATE DATABASE {name} OID = {oid}"));
    cluster.psql(&name, &format!("CREATE EXTENSION queen; SELECT setval('queen.partition_pid_seq', {pid}, false)"));
    name
}

/// Pushes to one partition in each of two databases, from many sessions at the same time. Takes the databases' oids and
/// the partitions' keys.
async fn push_in_both(partitions: [(u32, i64); 2]) {
    let cluster = shared_cluster();
    let begin = Arc::new(Barrier::new(2 * SESSIONS));
    let mut databases = Vec::new();
    let mut producers = Vec::new();
    for (oid, pid) in partitions {
        let db = create_database(oid, pid);
        let observer = Session::open(cluster, &db).await;
        observer.run(crate::shared_append::WITHOUT_OVERLAP).await;
        observer.append("q", "Default", &["first"]).await;
        assert_eq!(observer.number("SELECT pid FROM queen.partition").await, pid);
        for n in 0..SESSIONS {
            let session = Session::open(cluster, &db).await;
            let (db, begin) = (db.clone(), begin.clone());
            producers.push(tokio::spawn(async move {
                begin.wait().await;
                for i in 0..EACH {
                    session.run(&format!("SELECT queen.push('q', '\"{db} {n} {i}\"')")).await;
                }
            }));
        }
        databases.push((db, observer));
    }
    for producer in producers {
        producer.await.expect("a producer");
    }
    for (db, observer) in databases {
        let mut stored = observer
            .rows("SELECT payload #>> '{}' FROM queen.messages('q', max_rows => 100000) WHERE \"offset\" > 0")
            .await
            .into_iter()
            .map(|row| row[0].clone().expect("a payload"))
            .collect::<Vec<_>>();
        let mut pushed: Vec<String> =
            (0..SESSIONS).flat_map(|n| (0..EACH).map(move |i| (n, i))).map(|(n, i)| format!("{db} {n} {i}")).collect();
        stored.sort();
        pushed.sort();
        assert_eq!(stored, pushed, "{db}");
        assert_eq!(observer.stored_ids("q").await["Default"].len(), pushed.len() + 1, "{db}: no offset is missing");
        assert!(
            observer.number("SELECT max(frames) FROM queen.segment").await > 1,
            "{db}: no two pushes shared an append"
        );
        assert_eq!(observer.rows("SELECT * FROM queen.verify()").await.len(), 0);
    }
}

/// The oids of the databases differ only in bit 26, so shared appends must compare more than the lower 26 bits.
#[tokio::test(flavor = "multi_thread")]
async fn partitions_with_equal_keys_in_two_databases_are_not_confused() {
    push_in_both([(100_000, 1), (100_000 + (1 << 26), 1)]).await;
}

/// Shared memory finds a partition by a hash, which another partition may have, too.
#[tokio::test(flavor = "multi_thread")]
async fn partitions_with_equal_hashes_are_not_confused() {
    // The hash is the product of the database and the key with an odd number, without the lowest three bits. So
    // multiplying with the inverse of this number returns a database and a key for any hash.
    const FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;
    let mut inverse = FACTOR;
    while FACTOR.wrapping_mul(inverse) != 1 {
        inverse = inverse.wrapping_mul(2u64.wrapping_sub(FACTOR.wrapping_mul(inverse)));
    }
    let partition = |product: u64| {
        let key = product.wrapping_mul(inverse);
        ((key >> 32) as u32, i64::from(key as u32))
    };
    let product = (200_001u64 << 32).wrapping_mul(FACTOR);
    let [one, two] = [2, 5].map(|low_bits| partition(product & !7 | low_bits));
    push_in_both([one, two]).await;
}
