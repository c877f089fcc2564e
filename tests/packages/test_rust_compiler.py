"""What the compiler accepts of a program with queen-jobs, and what it says about typical mistakes."""

import os
import runpy
import subprocess
import tomllib
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
CRATE = ROOT / "crates/queen-jobs"
MANIFEST = tomllib.loads((CRATE / "Cargo.toml").read_text())
WORKSPACE = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]

PRELUDE = """
use queen_jobs::{BoxError, Context, Job, JobError, State, Subscriber, Worker, once};
use sqlx::{PgConnection, PgPool, Postgres, Transaction};

#[derive(Debug, serde::Serialize, serde::Deserialize)]
struct Upload;
impl Job for Upload {
    const NAME: &str = "upload";
    const QUEUE: &str = "uploads";
}
"""


def rustc(crates: dict[str, Path], *arguments: str | Path, source: str = "") -> str:
    """Check a crate, and return its errors."""
    options = [f"--extern={name.replace('-', '_')}={file}" for name, file in crates.items()]
    # Cargo keeps each build in build/CRATE/HASH/out.
    options += [f"-Ldependency={folder}" for folder in crates["serde"].parents[3].glob("*/*/out")]
    options += ["--edition=2024", "--crate-type=lib", "--cap-lints=allow"]
    result = subprocess.run(
        ["rustc", *options, *arguments],
        cwd=ROOT,
        env={**os.environ, "CARGO_PKG_VERSION": WORKSPACE["package"]["version"]},
        input=source,
        capture_output=True,
        text=True,
        check=False,
    )
    assert bool(result.returncode) == bool(result.stderr), result
    return result.stderr


def errors_of(program: str, crates: dict[str, Path], folder: Path) -> str:
    return rustc(crates, "-", "--emit=metadata", "--out-dir", folder, source=PRELUDE + program)


@pytest.fixture(scope="module")
def with_anyhow() -> dict[str, Path]:
    """Return the crates as the tests have compiled them."""
    builder = runpy.run_path(str(ROOT / "tests/common/build_with_library.py"))
    compiled = builder["compiled_crates"]()
    versions = {"anyhow": "1", "axum": "0.8", "queen-jobs": WORKSPACE["package"]["version"]}
    for name, own in MANIFEST["dependencies"].items():
        wanted = WORKSPACE["dependencies"].get(name, own)
        versions[name] = wanted if isinstance(wanted, str) else wanted["version"]
    return {name: builder["find_crate"](compiled, name, version) for name, version in versions.items()}


@pytest.fixture(scope="module")
def with_defaults(with_anyhow: dict[str, Path], tmp_path_factory: pytest.TempPathFactory) -> dict[str, Path]:
    file = tmp_path_factory.mktemp("crate") / "libqueen_jobs.rmeta"
    features = [f'--cfg=feature="{name}"' for name in MANIFEST["features"]["default"]]
    assert not rustc(with_anyhow, CRATE / "src/lib.rs", "--crate-name=queen_jobs", f"--emit=metadata={file}", *features)
    return {**with_anyhow, "queen-jobs": file}


def test_both_builds_take_ordinary_errors_and_instrumented_functions(with_anyhow, with_defaults, tmp_path):
    program = """
        struct Own;
        impl From<Own> for JobError { fn from(_: Own) -> Self { Self::fatal("own") } }

        #[tracing::instrument(err)]
        async fn upload(job: Upload, context: Context) -> Result<(), JobError> {
            std::fs::read("file")?;
            anyhow::Ok(()).map_err(JobError::retryable)?;
            Err(Own)?
        }

        #[tracing::instrument]
        fn start(worker: Worker, subscriber: Subscriber) { worker.handle(upload); }
    """
    assert not errors_of(program, with_anyhow, tmp_path)
    assert not errors_of(program, with_defaults, tmp_path)


@pytest.mark.parametrize("error", ["anyhow::Error", "BoxError"])
def test_the_feature_lets_a_question_mark_take_boxed_errors(error, with_anyhow, with_defaults, tmp_path):
    program = f"fn upload(result: Result<(), {error}>) -> Result<(), JobError> {{ Ok(result?) }}"
    assert not errors_of(program, with_anyhow, tmp_path)
    assert "E0277" in errors_of(program, with_defaults, tmp_path)


def test_a_program_with_both_conversions_compiles_without_the_feature(with_anyhow, with_defaults, tmp_path):
    program = """
        struct Own;
        impl From<Own> for JobError { fn from(_: Own) -> Self { Self::fatal("own") } }
        impl From<Own> for BoxError { fn from(_: Own) -> Self { "own".into() } }
    """
    assert not errors_of(program, with_defaults, tmp_path)
    assert "E0119" in errors_of(program, with_anyhow, tmp_path)


HANDLERS = """
async fn upload(_: Upload, _: State<PgPool>) -> Result<(), JobError> {
    let shared = std::sync::Arc::new(1);
    tokio::task::yield_now().await;
    Ok(drop(shared))
}
async fn book(_: Upload, _: &mut PgConnection) -> Result<(), JobError> { Ok(()) }
fn jobs() -> Worker { Worker::new().handle(upload) }
fn bookings(pool: &PgPool) -> Worker { Worker::new().handle(once(pool, book)) }
"""


def test_the_handlers_without_a_mistake_compile(with_anyhow, tmp_path):
    assert not errors_of(HANDLERS, with_anyhow, tmp_path)


@pytest.mark.parametrize(
    ("right", "wrong", "advice"),
    [
        ("Result<(), JobError>", "anyhow::Result<()>", "not `anyhow::Result`"),
        ("State<PgPool>", "PgPool", "`State<PgPool>`, not `PgPool`"),
        ("State<PgPool>", "axum::extract::State<PgPool>", "not axum's `State`"),
        ("sync::Arc", "rc::Rc", "must be `Send`"),
        ("&mut PgConnection", "&mut Transaction<'_, Postgres>", "not a `Transaction`"),
    ],
)
def test_the_compiler_says_how_to_correct_a_handler(right, wrong, advice, with_anyhow, tmp_path):
    errors = errors_of(HANDLERS.replace(right, wrong, 1), with_anyhow, tmp_path)
    assert advice in errors
    assert "is implemented for" not in errors
