//! Runs the statements of docs/guides/migrate.md on a job table, and on what pgmq and pg-boss themselves have stored.

use libtest_mimic::Trial;
use queen_tests::shared_cluster;
use queen_tests::timing;
use std::path::Path;
use std::process::Command;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const PAGE: &str = include_str!("../../../docs/guides/migrate.md");
const PREPARATION: &str = "this test needs: make import-packages typescript-packages";
const TIMERS: &str = "SELECT deliver_at FROM queen.timers ORDER BY 1";

pub fn trials() -> [Trial; 4] {
    let trial = |name: &str, test: fn(&Database)| {
        timing::trial(name, move || {
            test(&Database(shared_cluster().fresh_database_blocking()));
            Ok(())
        })
    };
    [
        trial("an import from a job table moves all unfinished jobs or none", from_job_table),
        trial("an import from pgmq keeps payloads, headers, order and times", from_pgmq),
        trial("an import from pgmq with the page's replacement makes jobs for a library", from_pgmq_for_a_library),
        trial("an import from pg-boss moves the unfinished jobs with their priorities and times", from_pg_boss),
    ]
}

fn from_job_table(db: &Database) {
    db.sql(block("CREATE TABLE job"));
    let times = db.sql("SELECT run_at FROM job WHERE run_at > now()");

    db.sql("INSERT INTO job (kind, args, run_at) VALUES ('parked', '{}', now() + '11 years')");
    assert!(!shared_cluster().try_psql(&db.0, block("DELETE FROM job")).status.success());
    assert_eq!(db.sql("SELECT count(*) FROM job"), "4");
    db.sql("DELETE FROM job WHERE kind = 'parked'");

    assert_eq!(db.import("job"), "queued|1\nscheduled|1");
    assert_eq!(db.sql(TIMERS), times);
    assert_eq!(db.node("worker.mjs"), [r#"{"to":"ada@example.com"}"#]);
    assert_eq!(db.sql("SELECT args ->> 'to' FROM job"), "eve@example.com");
}

fn from_pgmq(db: &Database) {
    db.install_pgmq();
    db.sql(
        r#"SELECT pgmq.create('emails');
           SELECT pgmq.archive('emails', pgmq.send('emails', '"archived"'));
           SELECT pgmq.send('emails', '"read"');
           SELECT pgmq.read('emails', 86400, 1);
           SELECT pgmq.send('emails', '"delayed"', 172800);
           SELECT pgmq.send('emails', '{"a": 1}', '{"tenant": "acme"}'::jsonb);
           SELECT pgmq.send('emails', NULL, 'null'::jsonb);
           SELECT pgmq.send('emails', to_jsonb(n), '{"x-pgmq-group": "ada"}'::jsonb) FROM generate_series(1, 3) n;
           -- This moves the row of the group's first message to the end of the table.
           SELECT pgmq.set_vt('emails', msg_id, 0) FROM pgmq.q_emails WHERE message = '1'"#,
    );
    let times = db.sql("SELECT vt FROM pgmq.q_emails WHERE vt > now() ORDER BY 1");

    assert_eq!(db.import("pgmq.q_emails"), "queued|5\nscheduled|2");
    assert_eq!(db.sql(TIMERS), times);
    let pop = |partition: &str| {
        db.sql(&format!(
            "SELECT payload, headers ->> 'tenant' FROM queen.pop('emails', partition => '{partition}', batch => 10)"
        ))
    };
    assert_eq!(pop("Default"), "{\"a\": 1}|acme\nnull|");
    assert_eq!(pop("ada"), "1|\n2|\n3|");
    assert_eq!(db.sql("SELECT queue_length FROM pgmq.metrics('emails')"), "0");
}

fn from_pgmq_for_a_library(db: &Database) {
    db.install_pgmq();
    db.sql(r#"SELECT pgmq.create('emails'); SELECT pgmq.send('emails', '{"to": "ada@example.com"}')"#);
    let advice: Vec<&str> = PAGE.split_once("Replace `").expect("a replacement").1.split('`').take(3).collect();
    assert_eq!(db.sql(&block("DELETE FROM pgmq").replace(advice[0], advice[2])), "queued|1");
    assert_eq!(db.node("worker.mjs"), [r#"{"to":"ada@example.com"}"#]);
}

fn from_pg_boss(db: &Database) {
    db.node("pg-boss.mjs");
    let times = db.sql("SELECT start_after FROM pgboss.job WHERE data ->> 'is' IN ('retry', 'delayed') ORDER BY 1");

    assert_eq!(db.import("pgboss.job"), "queued|4\nscheduled|2");
    assert_eq!(db.sql(TIMERS), times);
    assert_eq!(
        db.sql("SELECT partition, payload #>> '{payload,is}' FROM queen.messages('emails') ORDER BY 2"),
        "Default|active\n__LOW__|low\n__URGENT__|urgent\nDefault|"
    );
    assert_eq!(db.node("worker.mjs"), [r#"{"is":"urgent"}"#, r#"{"is":"active"}"#, "{}", r#"{"is":"low"}"#]);
    assert_eq!(
        db.sql("SELECT string_agg(data ->> 'is', ' ' ORDER BY data ->> 'is') FROM pgboss.job"),
        "blocked blocking cancelled completed failed other"
    );
}

/// Returns the code block of the page that contains `words`.
fn block(words: &str) -> &'static str {
    let mut blocks = PAGE.split("```").skip(1).step_by(2);
    blocks.find(|block| block.contains(words)).and_then(|block| block.split_once('\n')).expect("a block of the page").1
}

fn run(command: &mut Command) -> String {
    let output = command.output().expect(PREPARATION);
    assert!(output.status.success(), "{}\n{PREPARATION}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

struct Database(String);

impl Database {
    fn sql(&self, sql: &str) -> String {
        shared_cluster().psql(&self.0, sql)
    }

    fn install_pgmq(&self) {
        let script = Path::new(ROOT).join("target/pgmq.sql");
        run(shared_cluster().psql_command(&self.0).args(["-v", "ON_ERROR_STOP=1", "-f"]).arg(script));
    }

    /// Runs the statement for `table` with only the rights that the page names, and checks that a second run moves nothing.
    fn import(&self, table: &str) -> String {
        shared_cluster().create_login("importer", &["queen_producer"]);
        let schema = table.split_once('.').map_or("public", |(schema, _)| schema);
        self.sql(&format!("GRANT USAGE ON SCHEMA {schema} TO importer; GRANT SELECT, DELETE ON {table} TO importer"));
        let statement = format!("SET SESSION AUTHORIZATION importer; {}", block(&format!("DELETE FROM {table}")));
        let counts = self.sql(&statement);
        assert_eq!(self.sql(&statement), "");
        counts
    }

    /// Runs a program of this folder, and returns the lines that it prints.
    fn node(&self, program: &str) -> Vec<String> {
        let cluster = shared_cluster();
        let url = format!(
            "postgresql://postgres@/{}?host={}&port={}",
            self.0,
            cluster.socket_dir().display(),
            cluster.port()
        );
        let mut node = Command::new(format!("{ROOT}/target/node/bin/node"));
        node.arg(format!("{ROOT}/tests/docs/imports/{program}")).env("DATABASE_URL", url);
        run(&mut node).lines().map(str::to_owned).collect()
    }
}
