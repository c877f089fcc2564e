//! Flows with workers in all languages: see "A flow" in `README.md`.

use crate::process::{Worker, wait_for};
use crate::scene::{ENDLESS, Scene};
use crate::{LANGUAGES, Language, NODE, PYTHON, RUST_FLOW_WORKER};
use queen_tests::Cluster;
use queen_tests::session::{Session, quote};
use serde_json::{Value, json};
use std::ops::Range;
use std::process::Command;
use std::time::{Duration, Instant};

const PROGRAMS: [[&str; 3]; 3] = [
    ["python", PYTHON, "tests/workers/programs/flow.py"],
    ["rust", "/proc/self/exe", RUST_FLOW_WORKER],
    ["typescript", NODE, "clients/typescript/build/flow-worker.js"],
];

/// The members of a block that the case pushes, and those that its `spawn` adds.
const PUSHED: usize = 21;
const ADDED: usize = 4;

const MAINTENANCE_PAUSE: Duration = Duration::from_millis(250);

/// The queue and the id of a member.
type Member = (String, String);

pub fn start(scene: &Scene<'_>, language: &str, lease: u32) -> Worker {
    let n = PROGRAMS.iter().position(|[name, ..]| *name == language).unwrap();
    let ([_, program, argument], [next, ..]) = (PROGRAMS[n], PROGRAMS[(n + 1) % PROGRAMS.len()]);
    let mut command = Command::new(program);
    command.arg(argument);
    let (host, port) = (scene.cluster.socket_dir().display(), scene.cluster.port());
    let database = format!("postgresql:///{}?user={}&host={host}&port={port}", scene.database, scene.login());
    scene.worker_of(command, json!({"database": database, "next": next, "lease": lease}))
}

pub async fn a_map_reduce_and_a_chain_go_on_after_deaths_and_replays(language: Language) {
    let scene = Scene::new(language).await;
    let (_worker, session) = (start(&scene, language.name, ENDLESS), &scene.session);
    let until = async |condition: &str| {
        wait_for(condition, async || session.one(&format!("SELECT {condition}")).await == "t").await
    };
    let result_of = async |id: String| {
        until(&format!("state = 'ended' FROM queen.job_result('steps', '{id}')")).await;
        session.one(&format!("SELECT coalesce(result ->> 0, error) FROM queen.job_result('steps', '{id}')")).await
    };
    for (is_chain, deaths, result) in
        [(false, &["square", "total"][..], "14"), (true, &["charge", "ship", "mail"], "charge ship mail")]
    {
        let begin = json!({"job_type": "begin", "payload": {"is_chain": is_chain}});
        let flow =
            result_of(session.one(&format!("SELECT message_id FROM queen.push('steps', '{begin}')")).await).await;
        for (n, name) in deaths.iter().enumerate() {
            until(&format!("count(*) = 1 FROM queen.dlq() WHERE error LIKE '%{name}'")).await;
            if let Some(next) = deaths.get(n + 1) {
                until("bool_or(is_stopped) FROM queen.flows").await;
                assert!(!scene.folder.join(next).exists(), "{next} has run after the death of {name}");
            }
            session.run("SELECT queen.dlq_move_v1(id) FROM queen.dlq()").await;
        }
        assert_eq!(result_of(flow).await, result);
    }
}

pub async fn a_flow_has_one_last_job_with_the_right_counts_through_a_crash_and_retention() {
    let blocks = if crate::is_long() { 4000 } else { 48 };
    // The case runs retention itself, much more often, and counts what it deletes.
    let cluster = Cluster::durable_with(&[("queen.automatic_maintenance", "off")]);
    let mut scene = Scene::on(&cluster, LANGUAGES[0]).await;
    let mut workers = Vec::new();
    // Without deduplication, a second last job would be stored.
    scene.session.run(r#"SELECT queen.configure('reports', '{"dedupWindowSeconds": 0}')"#).await;
    for [language, ..] in PROGRAMS {
        let retention = r#"{"completedRetentionSeconds": 1}"#;
        scene.session.run(&format!("SELECT queen.configure('members.{language}', '{retention}')")).await;
        workers.push(start(&scene, language, 5));
    }
    wait_for("the workers", async || {
        scene.session.number("SELECT count(DISTINCT library) FROM queen.workers").await == 3
    })
    .await;

    let begun = Instant::now();
    let flow = scene.session.one(r#"SELECT queen.open_flow('reports', '{"job_type": "report", "payload": {}}')"#).await;
    scene.session.run(&format!("SELECT queen.configure_flow('{flow}', stop_on_failure => false)")).await;
    let mut watch = Watch { flow: &flow, deleted: 0 };
    let resting = push(&scene.session, &flow, 0..blocks / 2, "plain").await;
    cancel(&scene.session, &resting).await;
    watch.until(&scene.session, "retention", async |deleted| deleted > 0).await;

    // The crash comes while each worker holds a member, with more behind it.
    let gates = blocks / 2..blocks / 2 + PROGRAMS.len();
    let mut resting = push(&scene.session, &flow, gates.clone(), "gate").await;
    resting.extend(push(&scene.session, &flow, gates.end..blocks, "plain").await);
    scene.session.run(&format!("SELECT queen.seal_flow('{flow}')")).await;
    let is_at_gate = |[language, ..]: [&str; 3]| scene.folder.join(language).exists();
    watch.until(&scene.session, "the gates", async |_| PROGRAMS.into_iter().all(is_at_gate)).await;
    let (counted_at_crash, deleted_at_crash) = (watch.counted(&scene.session).await, watch.deleted);
    cluster.kill();
    cluster.restart();
    scene.connect_to(&cluster).await;
    scene.open_gate();

    let session = &scene.session;
    let (others, last) = resting.split_at(resting.len() - 1);
    cancel(session, others).await;
    watch.until(session, "retention after the crash", async |deleted| deleted > deleted_at_crash).await;
    let last_jobs = async || session.number("SELECT count(*) FROM queen.messages('reports')").await;
    assert_eq!(last_jobs().await, 0, "a member has not ended");
    cancel(session, last).await;
    let of_last_job =
        async |column| session.one(&format!("SELECT {column} FROM queen.job_result('reports', '{flow}')")).await;
    watch.until(session, "the last job", async |_| of_last_job("state").await == "ended").await;

    let total = blocks * (PUSHED + ADDED);
    println!(
        "{total} members in {:.1?}; at the crash, {counted_at_crash} were counted and {deleted_at_crash} deleted; \
         at the end, {} were deleted",
        begun.elapsed(),
        watch.deleted
    );
    let counts = json!({
        "total": total, "completed": total - 2 * blocks, "dead": blocks, "cancelled": blocks, "skipped": 0, "expired": 0,
        "settled": 0,
    });
    assert_eq!(serde_json::from_str::<Value>(&of_last_job("result").await).unwrap(), counts);
    let state = format!("SELECT concat_ws(' ', state, to_jsonb(f) @> '{counts}') FROM queen.flow_state('{flow}') f");
    assert_eq!(session.one(&state).await, "finished t");
    // Only the answers are in queues that keep them.
    watch.until(session, "the deletion of all members", async |deleted| deleted == total - blocks).await;
    for worker in &mut workers {
        worker.stop().await;
    }
    assert_eq!(last_jobs().await, 1);
}

/// Pushes blocks to the languages in turn, each beginning with a member of the kind `first`. Returns those that rest.
async fn push(session: &Session, flow: &str, blocks: Range<usize>, first: &str) -> Vec<Member> {
    let mut resting = Vec::new();
    for blocks in Vec::from_iter(blocks).chunks(12) {
        let kinds = [first, "spawn", "die", "rest"].into_iter().chain(std::iter::repeat("plain")).take(PUSHED);
        let members: Vec<_> = blocks.iter().flat_map(|&n| kinds.clone().map(move |kind| (n, kind))).collect();
        let queue = |n: usize| format!("members.{}", PROGRAMS[n % PROGRAMS.len()][0]);
        let items = members.iter().map(|&(n, kind)| {
            json!({"queue": queue(n), "flowId": flow, "payload": {"job_type": "member", "payload": {"kind": kind, "n": n}}})
        });
        let items = quote(&Value::from_iter(items).to_string());
        let ids = session.rows(&format!("SELECT message_id FROM queen.push_items({items})")).await;
        let pushed = members.into_iter().zip(ids).filter(|((_, kind), _)| *kind == "rest");
        resting.extend(pushed.map(|((n, _), mut row)| (queue(n), row.remove(0).unwrap())));
    }
    resting
}

async fn cancel(session: &Session, members: &[Member]) {
    for (queue, id) in members {
        // While a pop of the member is not committed, the call changes nothing, and says `running`.
        let sql = format!("SELECT queen.cancel('{queue}', '{id}')");
        wait_for("a cancellation", async || session.one(&sql).await != "running").await;
    }
}

struct Watch<'a> {
    flow: &'a str,
    /// The members that retention has deleted.
    deleted: usize,
}

impl Watch<'_> {
    async fn counted(&self, session: &Session) -> i64 {
        session.number(&format!("SELECT total - unfinished FROM queen.flow_state('{}')", self.flow)).await
    }

    /// Runs retention until the condition is true. It gives up only if the flow makes no progress.
    async fn until(&mut self, session: &Session, what: &str, condition: impl AsyncFn(usize) -> bool) {
        while !condition(self.deleted).await {
            let before = self.counted(session).await;
            wait_for(what, async || {
                tokio::time::sleep(MAINTENANCE_PAUSE).await;
                self.deleted += session.number("SELECT queen.maintain() ->> 'messagesRemoved'").await as usize;
                condition(self.deleted).await || self.counted(session).await > before
            })
            .await;
        }
    }
}
