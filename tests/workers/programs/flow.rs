//! The worker in Rust for "A flow" in `../README.md`.

use queen_jobs::{
    Context, FlowCounts, FlowOptions, Job, JobError, KeepResult, Options, Pool, ResultOf, ResultState, Retry, State,
    Worker, flow_members, open_flow_with, seal_flow,
};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;
use uuid::Uuid;

const PAUSE: Duration = Duration::from_millis(500);

#[derive(Deserialize)]
struct Settings {
    database: String,
    folder: PathBuf,
    lease: u64,
    next: String,
}

static SETTINGS: LazyLock<Settings> =
    LazyLock::new(|| serde_json::from_str(&std::env::var("WORKER_SETTINGS").unwrap()).unwrap());

#[derive(Clone, Serialize, Deserialize)]
struct Member {
    kind: String,
    n: u32,
    #[serde(default)]
    answer: Uuid,
}

#[derive(Serialize, Deserialize)]
struct Answer {
    n: u32,
}

#[derive(Serialize, Deserialize)]
struct Report {}

#[derive(Serialize, Deserialize)]
struct Square {
    n: u32,
}

#[derive(Serialize, Deserialize)]
struct Total {}

#[derive(Serialize, Deserialize)]
struct Step {
    name: String,
}

#[derive(Serialize, Deserialize)]
struct Begin {
    is_chain: bool,
}

macro_rules! job {
    ($job:ident, $name:literal, $queue:literal, $output:ty) => {
        impl Job for $job {
            const NAME: &'static str = $name;
            const QUEUE: &'static str = $queue;

            fn retry() -> Retry {
                Retry::fixed(100, PAUSE)
            }
        }

        impl KeepResult for $job {
            type Output = $output;
        }
    };
}

job!(Member, "member", "members.rust", u32);
job!(Answer, "answer", "answers.rust", (String, u32));
job!(Square, "square", "steps", u32);
job!(Total, "total", "steps", u32);
job!(Step, "step", "steps", String);
job!(Begin, "begin", "steps", Uuid);
job!(Report, "report", "reports", Option<FlowCounts>);

async fn member(
    Member { kind, n, answer }: Member,
    State(pool): State<Pool>,
    context: Context,
) -> Result<u32, JobError> {
    let answers = format!("answers.{}", SETTINGS.next);
    match kind.as_str() {
        "die" => return Err(JobError::fatal("it dies")),
        "rest" => return Err(JobError::deferred(Duration::from_secs(86_400), "it rests")),
        "gate" => {
            std::fs::write(SETTINGS.folder.join("rust"), "")?;
            while !SETTINGS.folder.join("gate").exists() {
                tokio::time::sleep(PAUSE).await;
            }
        }
        "spawn" => {
            let (mut client, options) = (pool.get().await?, Options::default().flow(context.flow_id()));
            let transaction = client.transaction().await?;
            let answer = queen_jobs::enqueue_with(&transaction, &Answer { n }, options.clone().queue(answers)).await?;
            queen_jobs::enqueue_many(&transaction, &vec![Member { kind: "read".into(), n, answer }; 3], options)
                .await?;
            context.complete_with(&transaction, &n).await?;
            transaction.commit().await?;
        }
        "read" => {
            let result = ResultOf::new(answers, answer).read(&pool).await?;
            if matches!(result.state, ResultState::Waiting | ResultState::Running) {
                return Err(JobError::deferred(PAUSE, "no answer yet"));
            }
            if result.value != Some((format!("{} €", SETTINGS.next), n)) {
                return Err(JobError::fatal(format!("a wrong answer: {result:?}")));
            }
        }
        _ => {}
    }
    Ok(n)
}

fn die_once(name: &str) -> Result<(), JobError> {
    std::fs::File::create_new(SETTINGS.folder.join(name)).map_or(Ok(()), |_| Err(JobError::fatal(name.to_owned())))
}

async fn square(Square { n }: Square) -> Result<u32, JobError> {
    if n == 2 {
        die_once("square")?;
    }
    Ok(n * n)
}

async fn total(_: Total, State(pool): State<Pool>, context: Context) -> Result<u32, JobError> {
    die_once("total")?;
    Ok(flow_members::<u32>(&pool, context.job_id()).await?.iter().filter_map(|(_, member)| member.value).sum())
}

async fn step(Step { name }: Step, State(pool): State<Pool>, context: Context) -> Result<String, JobError> {
    die_once(&name)?;
    let before = if context.flow_counts().is_some() {
        flow_members::<String>(&pool, context.job_id()).await?
    } else {
        Vec::new()
    };
    Ok(Vec::from_iter(before.into_iter().filter_map(|(_, member)| member.value).chain([name])).join(" "))
}

async fn begin(Begin { is_chain }: Begin, State(pool): State<Pool>) -> Result<Uuid, JobError> {
    let (then, step) = (FlowOptions::default().stop_on_failure(), |name: &str| Step { name: name.to_owned() });
    let (flow, within) = (
        if is_chain {
            open_flow_with(&pool, &step("mail"), then.clone()).await?
        } else {
            open_flow_with(&pool, &Total {}, then.clone()).await?
        },
        |flow: Uuid| Options::default().flow(flow),
    );
    if is_chain {
        let ship = open_flow_with(&pool, &step("ship"), then.last_job(within(flow))).await?;
        queen_jobs::enqueue_with(&pool, &step("charge"), within(ship)).await?;
        seal_flow(&pool, ship).await?;
    } else {
        queen_jobs::enqueue_many(&pool, &[1, 2, 3].map(|n| Square { n }), within(flow)).await?;
    }
    seal_flow(&pool, flow).await?;
    Ok(flow)
}

#[tokio::main(flavor = "current_thread")]
pub async fn main() {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let pool = queen_jobs::connect(&SETTINGS.database).await.unwrap();
    let worker = Worker::new()
        .state(pool.clone())
        .handle_with_result(member)
        .handle_with_result(square)
        .handle_with_result(total)
        .handle_with_result(step)
        .handle_with_result(begin)
        .handle_with_result(async |Answer { n }| Ok(("rust €".to_owned(), n)))
        .handle_with_result(async |_: Report, context: Context| Ok(context.flow_counts()))
        .lease(Duration::from_secs(SETTINGS.lease));
    worker.run_until(pool, queen_jobs::stop_signal()).await.unwrap();
}
