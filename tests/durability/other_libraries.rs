//! Another library comes before `queen` in `shared_preload_libraries`. When a transaction commits, its callback runs
//! after queen's, and may still reject the commit or write to tables.

use queen_tests::session::{Session, sqlstate};
use queen_tests::{Cluster, NO_BACKGROUND_WORKER};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

/// The other library. It rejects each commit if `other.refuse` is on, and runs `other.statement` in each commit.
const SOURCE: &str = r#"
#include "postgres.h"
#include "access/xact.h"
#include "executor/spi.h"
#include "fmgr.h"
#include "utils/guc.h"
#include "utils/snapmgr.h"

PG_MODULE_MAGIC;

static bool refuse = false;
static char *statement = NULL;

static void at_commit(XactEvent event, void *arg)
{
    if (event != XACT_EVENT_PRE_COMMIT)
        return;
    if (refuse)
        ereport(ERROR, (errcode(ERRCODE_TRANSACTION_ROLLBACK), errmsg("refused by another library")));
    if (statement != NULL && statement[0] != '\0')
    {
        PushActiveSnapshot(GetTransactionSnapshot());
        SPI_connect();
        SPI_execute(statement, false, 0);
        SPI_finish();
        PopActiveSnapshot();
    }
}

void _PG_init(void);
void _PG_init(void)
{
    DefineCustomBoolVariable("other.refuse", "", NULL, &refuse, false, PGC_USERSET, 0, NULL, NULL, NULL);
    DefineCustomStringVariable("other.statement", "", NULL, &statement, "", PGC_USERSET, 0, NULL, NULL, NULL);
    RegisterXactCallback(at_commit, NULL);
}
"#;

fn pg_config(option: &str) -> String {
    let program = std::env::var("PGRX_PG_CONFIG_PATH").unwrap_or("pg_config".to_owned());
    let output = Command::new(&program).arg(option).output().unwrap_or_else(|e| panic!("cannot run {program}: {e}"));
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

/// Returns the folder of PostgreSQL's headers. If this PostgreSQL has none, returns the one of Debian's package.
fn headers() -> PathBuf {
    let folder = PathBuf::from(pg_config("--includedir-server"));
    if folder.join("postgres.h").exists() {
        return folder;
    }
    let version = pg_config("--version");
    let major = version.split([' ', '.']).nth(1).unwrap_or_default();
    PathBuf::from(format!("/usr/include/postgresql/{major}/server"))
}

fn build_library(folder: &Path) -> PathBuf {
    let (source, library) = (folder.join("other.c"), folder.join("other.so"));
    std::fs::write(&source, SOURCE).expect("cannot write the library's source");
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-I"]).arg(headers()).arg(&source).arg("-o").arg(&library);
    let output = compiler.output().expect("cannot run cc");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    library
}

fn start_cluster() -> Cluster {
    // A second build would overwrite the file while a server loads it.
    static LIBRARY: LazyLock<PathBuf> = LazyLock::new(|| build_library(&queen_tests::folder_for_libraries()));
    let cluster = Cluster::start_with(&[NO_BACKGROUND_WORKER]);
    // Neither a worker nor the WAL writer may flush commits that do not flush themselves.
    let libraries = format!("{}, queen", LIBRARY.display());
    cluster.configure(&[("shared_preload_libraries", &libraries), ("wal_writer_delay", "10s")]);
    cluster.restart();
    cluster
}

async fn wait_until_blocked(observer: &Session, pid: i32) {
    observer.wait_for(&format!("SELECT wait_event <> 'ClientRead' FROM pg_stat_activity WHERE pid = {pid}")).await;
}

#[queen_tests::on_both_engines(flavor = "multi_thread")]
async fn push_is_not_stored_if_another_library_rejects_its_commit() {
    let cluster = start_cluster();
    let db = cluster.fresh_database().await;
    let (holder, refused, other) =
        (Session::open(&cluster, &db).await, Session::open(&cluster, &db).await, Session::open(&cluster, &db).await);
    let observer = Session::open(&cluster, &db).await;
    observer.append("q", "Default", &["before"]).await;
    for round in 0..10 {
        holder.run("BEGIN").await;
        holder.append("q", "Default", &[&format!("held {round}")]).await;
        let push = |word: &str| format!("SELECT queen.push('q', '\"{word}\"')");
        let first = refused.start(&format!("BEGIN; SET LOCAL other.refuse = on; {}; COMMIT", push("refused")));
        wait_until_blocked(&observer, refused.pid).await;
        let second = other.start(&push("stored"));
        wait_until_blocked(&observer, other.pid).await;
        holder.run("COMMIT").await;
        let error = first.try_result().await.expect_err("the commit is rejected");
        assert_eq!(sqlstate(&error), "40000");
        second.result().await;
        let stored = |word: &str| format!("SELECT count(*) FROM queen.messages('q') WHERE payload_text = '\"{word}\"'");
        assert_eq!(observer.number(&stored("refused")).await, 0, "round {round}");
        assert_eq!(observer.number(&stored("stored")).await, round + 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_that_another_library_writes_in_the_commit_of_a_pop_survive_a_crash() {
    let cluster = start_cluster();
    let db = cluster.fresh_database().await;
    let session = Session::open(&cluster, &db).await;
    session.run("CREATE TABLE written (n int)").await;
    session.append("q", "Default", &["before"]).await;
    session.pop("'q', 'g', auto_ack => true, subscription_mode => 'all'").await;
    session.run("CHECKPOINT").await;
    for round in 1..=3 {
        let session = Session::open(&cluster, &db).await;
        for _ in 0..5 {
            session.run("BEGIN; SET LOCAL other.statement = 'INSERT INTO written VALUES (1)'").await;
            assert_eq!(session.pop("'q', 'g'").await.len(), 0);
            session.run("COMMIT").await;
        }
        cluster.stop_immediate();
        cluster.restart();
        let session = Session::open(&cluster, &db).await;
        assert_eq!(session.number("SELECT count(*) FROM written").await, 5 * round);
    }
}
