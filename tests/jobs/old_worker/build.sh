#!/bin/sh
# Builds program.rs with the crate queen-jobs of release 0.1.0, as target/old-worker/target/debug/old-worker.
set -eu
cd "$(dirname "$0")/../../.."
folder=target/old-worker
mkdir -p $folder/release $folder/src
git archive 0ef34649 | tar -x -C $folder/release
cp -p tests/jobs/old_worker/program.rs $folder/src/main.rs
cd $folder
cp release/Cargo.lock .
cat >Cargo.toml <<END
[workspace]
exclude = ["release"]

[package]
name = "old-worker"
edition = "2024"

[dependencies]
queen-jobs = { path = "release/crates/queen-jobs", default-features = false, features = ["sqlx"] }
serde = { version = "1", features = ["derive"] }
sqlx = { version = "0.9", default-features = false, features = ["postgres", "runtime-tokio"] }
tokio = { version = "1", features = ["macros", "rt"] }
END
"${CARGO:-cargo}" build --quiet --target-dir target
