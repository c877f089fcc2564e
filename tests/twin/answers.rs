//! What an answer means after a crash and after a failover. A client repeats a call whose outcome it does not know.

use crate::twin::{KINDS, Kind, Twin, same};
use queen_tests::session::Session;
use queen_tests::{Cluster, NO_BACKGROUND_WORKER};

#[derive(Clone, Copy, Debug)]
enum Call {
    Push,
    Ack,
    Cancel,
}

impl Call {
    /// An ordered partition cancels no single message.
    fn all_of(kind: Kind) -> &'static [Call] {
        &[Call::Push, Call::Ack, Call::Cancel][..if kind == Kind::Ordered { 2 } else { 3 }]
    }

    /// Prepares a job, and returns the statement.
    async fn prepare(self, twin: &Twin<'_>) -> String {
        if let Call::Push = self {
            return twin.push_once(1);
        }
        twin.admin.run(&twin.push(1)).await;
        let id = async |column: &str| match twin.kind {
            Kind::Table => String::new(),
            _ => twin.admin.one(&format!("SELECT {column} FROM queen.messages('q') WHERE payload = '1'")).await,
        };
        let (message, partition) = (id("message_id").await, id("partition_id").await);
        let queen = match self {
            Call::Ack => {
                let pop = twin.choose("SELECT ''", "SELECT lease_id FROM queen.pop('q', lease_seconds => 600)");
                format!("SELECT queen.ack('{partition}', '{message}', lease_id => '{}')", twin.admin.one(&pop).await)
            }
            _ => format!("SELECT queen.cancel('q', '{message}')"),
        };
        twin.choose("UPDATE job SET state = 'done'", queen)
    }

    async fn has_effect(self, twin: &Twin<'_>, session: &Session) -> bool {
        if let Call::Push = self {
            return twin.stored(session).await == "1";
        }
        let open =
            twin.choose("count(*) FROM job WHERE state <> 'done'", "pending + processing FROM queen.consumer_groups");
        session.number(&format!("SELECT {open}")).await == 0
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_repeated_call_confirms_survives_a_crash() {
    // Nothing but a commit flushes the WAL.
    let idle = [("wal_writer_delay", "10s"), ("wal_writer_flush_after", "1GB"), ("autovacuum", "off")];
    let cluster = Cluster::start_with(&[idle[0], idle[1], idle[2], NO_BACKGROUND_WORKER]);
    for kind in KINDS {
        for call in Call::all_of(kind) {
            let twin = Twin::new(&cluster, kind).await;
            let sql = call.prepare(&twin).await;
            twin.admin.run(&format!("SET LOCAL synchronous_commit = off; {sql}")).await;
            twin.admin.run(&sql).await;
            cluster.stop_immediate();
            cluster.restart();
            assert!(call.has_effect(&twin, &twin.session().await).await, "{kind:?} has lost its {call:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_repeated_call_confirms_survives_a_failover() {
    let synchronous = [("synchronous_standby_names", "walreceiver"), ("synchronous_commit", "local")];
    let primary = Cluster::start_with(&[synchronous[0], synchronous[1], NO_BACKGROUND_WORKER]);
    let mut cases = Vec::new();
    for kind in KINDS {
        for call in Call::all_of(kind) {
            let twin = Twin::new(&primary, kind).await;
            cases.push((call, call.prepare(&twin).await, twin));
        }
    }
    let standby = primary.start_standby(&[("synchronous_standby_names", "")]);
    let follow = |source: &str| {
        standby.psql("postgres", &format!("ALTER SYSTEM SET primary_conninfo = $${source}$$"));
        standby.psql("postgres", "SELECT pg_reload_conf()");
    };
    let (source, admin) = (standby.psql("postgres", "SHOW primary_conninfo"), &cases[0].2.admin);
    follow("");
    admin.wait_for("SELECT count(*) = 0 FROM pg_stat_replication").await;
    let mut repetitions = Vec::new();
    for (call, sql, twin) in &cases {
        let [first, second] = [twin.session().await, twin.session().await];
        let sql = format!("SET synchronous_commit = on; {sql}");
        let hanging = first.start(&sql);
        assert_eq!(twin.state_of(&first, &hanging).await, "SyncRep");
        admin.terminate(first.pid).await;
        let repeated = second.start(&sql);
        assert_eq!(twin.state_of(&second, &repeated).await, "SyncRep", "the repeated {call:?} of {:?}", twin.kind);
        repetitions.push(repeated);
    }
    follow(source.trim());
    for repeated in repetitions {
        repeated.result().await;
    }
    primary.stop_immediate();
    standby.promote();
    for (call, _, twin) in &cases {
        let session = Session::open(&standby, &twin.database).await;
        assert!(call.has_effect(twin, &session).await, "{:?} has lost its {call:?}", twin.kind);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_keeps_a_job_if_and_only_if_it_keeps_its_order() {
    let cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER]);
    same(&cluster, ["1", "1"], async |twin| {
        let [open, keeper] = [twin.session().await, twin.session().await];
        twin.admin.run(&twin.order_and_push(1)).await;
        let _stopped = queen_tests::stopped_commit::StoppedCommit::of(&open, &keeper, &twin.order_and_push(2)).await;
        twin.admin.run("CHECKPOINT").await;
        twin.cluster.stop_immediate();
        twin.cluster.restart();
        let session = twin.session().await;
        [twin.stored(&session).await, session.one(&twin.take_with_orders("10")).await]
    })
    .await;
}
