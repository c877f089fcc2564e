//! Takes the ledger of `examples/orders` through 60 days. `sixty_days/days.py` has the story, and asks for each next day.

use libtest_mimic::{Failed, Trial};
use queen_tests::clock::Clock;
use queen_tests::timing;
use queen_tests::{Cluster, SUPERUSER};
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

pub fn trials() -> [Trial; 4] {
    [("healthy", "week"), ("healthy", "ever"), ("eventful", "week"), ("eventful", "ever")]
        .map(|(story, kept)| timing::trial(format!("sixty_days::{story}::kept_for_{kept}"), move || run(story, kept)))
}

fn run(story: &str, kept: &str) -> Result<(), Failed> {
    let cluster = Cluster::start_with(&[("queen.automatic_maintenance", "on")]);
    let (database, clock) = (cluster.fresh_database_blocking(), Clock::of_server(&cluster));
    cluster.stop_fast();
    cluster.restart();
    let logs = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("sixty-days-{story}-{kept}"));
    std::fs::create_dir_all(&logs)?;
    let (host, port) = (cluster.socket_dir().display(), cluster.port());
    let mut script = Command::new(format!("{ROOT}/target/python/bin/python"))
        .args(["-m", "days", story, kept])
        .current_dir(logs)
        .env("PYTHONPATH", format!("{ROOT}/examples/orders:{ROOT}/tests/libraries/sixty_days"))
        .env("DATABASE_URL", format!("host={host} port={port} user={SUPERUSER} dbname={database}"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let mut days = 0;
    for line in BufReader::new(script.stdout.take().expect("a pipe")).lines() {
        assert_eq!(line?, "next day");
        clock.step(86_400);
        days += 1;
        writeln!(script.stdin.as_mut().expect("a pipe"))?;
    }
    if script.wait()?.success() && days == 60 { Ok(()) } else { Err(format!("the story ends on day {days}").into()) }
}
