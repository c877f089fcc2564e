//! Runs the commands of `queen dlq` as processes against PostgreSQL, and checks their output and exit status.

use crate::dead_letters::{ADA, AUTHENTICATION, GRACE, request_as, wait_for_state};
use queen_tests::sidecar::{Method, Sidecar, Value, json, program};
use queen_tests::{Client, shared_cluster};
use std::io::Write;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// A database with dead letters.
pub struct DeadLetterDatabase {
    pub database: String,
}

/// The exit status and the output of a command.
#[derive(Debug)]
pub struct CommandResult {
    code: i32,
    pub out: String,
    pub err: String,
}

impl From<std::process::Output> for CommandResult {
    fn from(output: std::process::Output) -> Self {
        CommandResult {
            code: output.status.code().unwrap_or(-1),
            out: String::from_utf8(output.stdout).unwrap(),
            err: String::from_utf8(output.stderr).unwrap(),
        }
    }
}

impl CommandResult {
    #[track_caller]
    pub fn expect(&self, code: i32) -> &str {
        assert_eq!(self.code, code, "{}{}", self.out, self.err);
        &self.out
    }

    #[track_caller]
    pub fn json(&self) -> Value {
        serde_json::from_str(self.expect(0)).unwrap_or_else(|e| panic!("{e}: {}", self.out))
    }
}

/// Pushes messages to the queue `q`, and files each as a dead letter of group `g`.
async fn file_dead_letters(sql: &Client, count: usize) {
    let push =
        format!("SELECT count(queen.push('q', jsonb_build_object('secret', n))) FROM generate_series(1, {count}) n");
    sql.query_one(&push, &[]).await.unwrap();
    for _ in 0..count {
        let dead_letter = "WITH m AS MATERIALIZED (SELECT * FROM queen.pop('q', 'g', subscription_mode => 'all')) \
             SELECT (queen.ack(m.partition_id, m.transaction_id, 'dlq', 'g', m.lease_id, E'boom\\x1b[31m')).success FROM m";
        let filed: bool = sql.query_one(dead_letter, &[]).await.unwrap().get(0);
        assert!(filed);
    }
}

pub fn create_login(roles: &[&str]) -> String {
    static LOGINS: AtomicU32 = AtomicU32::new(0);
    let login = format!("person_{}", LOGINS.fetch_add(1, Relaxed));
    shared_cluster().create_login(&login, roles);
    login
}

impl DeadLetterDatabase {
    /// Creates a database whose queue `q` has these options and `count` dead letters of group `g`.
    pub async fn create(count: usize, options: Value) -> DeadLetterDatabase {
        let database = shared_cluster().fresh_database().await;
        let sql = shared_cluster().client(&database).await;
        sql.query_one("SELECT queen.configure('q', $1::text::jsonb)::text", &[&options.to_string()]).await.unwrap();
        file_dead_letters(&sql, count).await;
        DeadLetterDatabase { database }
    }

    pub fn queen(&self, login: &str, arguments: &[&str]) -> CommandResult {
        self.queen_with(login, arguments, "")
    }

    pub fn queen_with(&self, login: &str, arguments: &[&str], input: &str) -> CommandResult {
        self.run(login, &[&["dlq"], arguments].concat(), input.as_bytes())
    }

    pub fn start(&self, login: &str, arguments: &[&str]) -> std::process::Child {
        self.command(login, arguments).spawn().unwrap()
    }

    pub fn command(&self, login: &str, arguments: &[&str]) -> Command {
        let cluster = shared_cluster();
        let url = format!(
            "host={} port={} user={login} dbname={}",
            cluster.socket_dir().display(),
            cluster.port(),
            self.database
        );
        let mut command = Command::new(program());
        command
            .args(arguments)
            .env_clear()
            .env("DATABASE_URL", url)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    }

    pub fn run(&self, login: &str, arguments: &[&str], input: &[u8]) -> CommandResult {
        let mut child = self.start(login, arguments);
        // This fails if the command ends without reading its input.
        _ = child.stdin.take().unwrap().write_all(input);
        child.wait_with_output().unwrap().into()
    }
}

/// Options that every plan needs.
pub const REASON_OPTIONS: [&str; 4] = ["--reason", "down", "--remediation", "change 1"];

#[tokio::test]
async fn dead_letters_are_replayed_whatever_the_defaults_of_the_session_are() {
    let db = DeadLetterDatabase::create(3, json!({})).await;
    let ada = create_login(&["queen_operator"]);
    crate::session_defaults::set_defaults(&db.database, crate::session_defaults::UNUSUAL);
    let planned =
        db.queen(&ada, &[&["plan", "--queue", "q", "--canary", "3", "--json"], &REASON_OPTIONS[..]].concat()).json();
    assert_eq!(db.queen(&ada, &["run", planned["planId"].as_str().unwrap(), "--json"]).json()["moved"], 3);
}

#[tokio::test]
async fn dead_letters_are_listed_planned_approved_and_replayed_with_a_canary() {
    let db = DeadLetterDatabase::create(7, json!({"requireApproval": true, "owner": "shop"})).await;
    let (ada, bob) = (create_login(&["queen_operator"]), create_login(&["queen_operator"]));
    let listed = db.queen(&ada, &["list", "--queue", "q"]);
    let listed = listed.expect(0);
    assert_eq!(listed.lines().count(), 8, "{listed}");
    assert!(!listed.contains('\u{1b}'), "no escape sequences: neither colours, nor those in the consumer's error text");
    let plan = [&["plan", "--queue", "q", "--canary", "2", "--rate", "1000"], &REASON_OPTIONS[..]].concat();
    let dry = db.queen(&ada, &[&plan[..], &["--dry-run"]].concat());
    assert!(dry.expect(0).contains("dry run: nothing was written\n7 records"), "{dry:?}");
    let planned = db.queen(&ada, &[&plan[..], &["--json"]].concat()).json();
    let id = planned["planId"].as_str().unwrap();
    assert_eq!(planned["planned"], 7);

    let early = db.queen(&ada, &["run", id]);
    early.expect(4);
    assert!(early.err.contains("must call queen dlq approve PLAN"), "{early:?}");
    let own = db.queen(&ada, &["approve", id]);
    own.expect(4);
    assert!(own.err.contains("hint: Another person"), "{own:?}");
    db.queen(&bob, &["approve", id, "--note", "seen"]).expect(0);
    let ran = db.queen(&ada, &["run", id]);
    assert!(ran.expect(0).contains("canary of 2: 2 replayed"), "{ran:?}");
    assert!(ran.out.contains("2 still pending, look again: queen dlq plan --status"), "{ran:?}");
    assert_eq!(ran.err, "", "progress is shown only on a terminal");
    db.queen(&ada, &["run", id]).expect(1);
    let early = db.queen(&ada, &["widen", id]);
    early.expect(1);
    assert!(early.err.contains("2 still pending") && early.err.contains("--force"), "{early:?}");
    let done = db.queen(&ada, &["widen", id, "--force", "--json"]).json();
    assert_eq!((&done["state"], &done["moved"]), (&json!("done"), &json!(7)));
    db.queen(&ada, &["cancel", id]).expect(1);

    let plans = db.queen(&ada, &["plan", "--list", "--json"]).json();
    assert_eq!((&plans["plans"][0]["plannedBy"], &plans["plans"][0]["approvedBy"]), (&json!(ada), &json!(bob)));
    assert!(db.queen(&ada, &["plan", "--status", id]).expect(0).contains(&format!("plan {id}: done")));
    let events = db.queen(&ada, &["events", "--queue", "q"]);
    let people = format!("created: {ada}, approved: {bob}, started: {ada}, widened: {ada}\n");
    assert!(events.expect(0).lines().nth(1).is_some_and(|row| format!("{row}\n").ends_with(&people)), "{events:?}");
    let steps = db.queen(&ada, &["events", "--plan", id]);
    assert!(steps.expect(0).lines().count() == 7 && steps.out.contains("plan_canary_done"), "{steps:?}");
    assert_eq!(db.queen(&ada, &["events", "--plan", id, "--records"]).expect(0).lines().count(), 1 + 6 + 2 * 7);
    let stats = db.queen(&ada, &["stats"]);
    assert!(stats.expect(0).contains("shop"), "{stats:?}");
}

/// The web console sends the same requests as this test.
#[tokio::test]
async fn replays_over_http_and_by_command_leave_the_same_audit_log() {
    let db = DeadLetterDatabase::create(3, json!({"requireApproval": true})).await;
    let sql = shared_cluster().client(&db.database).await;
    let process = async || sql.execute("SELECT queen.pop('q', 'g', batch => 10, auto_ack => true)", &[]).await.unwrap();

    let http = Sidecar::start_with(shared_cluster(), &db.database, &AUTHENTICATION);
    let post = async |token, path: &str, body| {
        request_as(&http, token, Method::POST, &format!("/api/v1/dlq/plans{path}"), body).await
    };
    let mut plan = json!({
        "reason": "down", "remediation": "change 1", "filter": {"queue": "q"}, "rate": 1000, "canary": 1, "dryRun": true,
    });
    post(GRACE, "", plan.clone()).await.expect(200);
    plan["dryRun"] = false.into();
    let planned = post(GRACE, "", plan).await.expect(201);
    let over_http = planned["planId"].as_str().unwrap();
    post(ADA, &format!("/{over_http}/approve"), json!({"note": "seen"})).await.expect(200);
    post(GRACE, &format!("/{over_http}/run"), json!({})).await.expect(200);
    wait_for_state(&http, GRACE, over_http, "canary_done").await;
    assert_eq!(process().await, 1);
    post(GRACE, &format!("/{over_http}/widen"), json!({})).await.expect(200);
    wait_for_state(&http, GRACE, over_http, "done").await;
    assert_eq!(process().await, 2);
    drop(http);

    file_dead_letters(&sql, 3).await;
    for login in ["grace", "ada"] {
        shared_cluster().create_login(login, &["queen_operator"]);
    }
    let plan = [&["plan", "--queue", "q", "--canary", "1", "--rate", "1000", "--json"], &REASON_OPTIONS[..]].concat();
    let planned = db.queen("grace", &plan).json();
    let by_command = planned["planId"].as_str().unwrap();
    db.queen("ada", &["approve", by_command, "--note", "seen"]).expect(0);
    db.queen("grace", &["run", by_command]).expect(0);
    assert_eq!(process().await, 1);
    db.queen("grace", &["widen", by_command]).expect(0);

    // These details are ids and times, or contain some.
    let audit = async |plan: &str| {
        let events = "SELECT string_agg(concat_ws(' ', actor, action, queue, consumer_group, detail - '{digest,expiresAt,offset, \
             fromOffset,messageId,transactionId,originalMessageId,originalTransactionId}'::text[]), E'\\n' ORDER BY seq) \
             FROM queen.dlq_events(plan_id => $1::text::uuid)";
        sql.query_one(events, &[&plan]).await.unwrap().get::<_, String>(0)
    };
    let expected = audit(over_http).await;
    assert_eq!(
        expected.lines().count(),
        6 + 2 * 3,
        "six steps, and the approval and replay of each message: {expected}"
    );
    assert_eq!(audit(by_command).await, expected);
}

#[tokio::test]
async fn detached_plan_can_be_paused_resumed_and_cancelled() {
    let db = DeadLetterDatabase::create(3, json!({})).await;
    let ada = create_login(&["queen_operator"]);
    let plan = [&["plan", "--queue", "q", "--canary", "0", "--rate", "0.001", "--json"], &REASON_OPTIONS[..]].concat();
    let plan = db.queen(&ada, &plan).json()["planId"].as_str().unwrap().to_owned();
    for (command, state) in [
        (&["run", &plan, "--detach", "--json"][..], "running"),
        (&["pause", &plan, "--json"][..], "paused"),
        (&["resume", &plan, "--detach", "--json"][..], "running"),
        (&["cancel", &plan, "--note", "no", "--json"][..], "cancelled"),
    ] {
        assert_eq!(db.queen(&ada, command).json()["state"], state, "{command:?}");
    }
}

#[tokio::test]
async fn run_follows_a_plan_that_is_already_running() {
    let db = DeadLetterDatabase::create(3, json!({})).await;
    let ada = create_login(&["queen_operator"]);
    let plan = [&["plan", "--queue", "q", "--canary", "0", "--rate", "1000", "--json"], &REASON_OPTIONS[..]].concat();
    let plan = db.queen(&ada, &plan).json()["planId"].as_str().unwrap().to_owned();
    assert_eq!(db.queen(&ada, &["run", &plan, "--detach", "--json"]).json()["state"], "running");
    let done = db.queen(&ada, &["run", &plan, "--json"]).json();
    assert_eq!((&done["state"], &done["moved"]), (&json!("done"), &json!(3)));
    db.queen(&ada, &["run", &plan]).expect(1);
}

#[tokio::test]
async fn run_fails_if_records_were_not_replayed() {
    let db = DeadLetterDatabase::create(2, json!({})).await;
    let ada = create_login(&["queen_operator"]);
    let plan = [&["plan", "--queue", "q", "--canary", "0", "--rate", "1000", "--json"], &REASON_OPTIONS[..]].concat();
    let plan = db.queen(&ada, &plan).json()["planId"].as_str().unwrap().to_owned();
    // The queue needs approvals only after the plan was started, so the plan must not replay its records.
    db.queen(&ada, &["run", &plan, "--detach"]).expect(0);
    let sql = shared_cluster().client(&db.database).await;
    sql.batch_execute("SELECT queen.configure('q', '{\"requireApproval\": true}')").await.unwrap();
    let result = db.queen(&ada, &["run", &plan]);
    result.expect(1);
    assert!(result.err.contains("0 failed, 2 refused"), "{result:?}");
    let events = db.queen(&ada, &["events", "--plan", &plan, "--records", "--json"]).json();
    let refused = events["events"].as_array().unwrap().iter().find(|e| e["action"] == "replay_refused").unwrap();
    assert!(refused["detail"]["error"].as_str().unwrap().starts_with("QN022"), "{refused}");
}

#[tokio::test]
async fn errors_name_the_missing_role_or_extension() {
    let db = DeadLetterDatabase::create(1, json!({})).await;
    let (eve, without_roles) = (create_login(&["queen_viewer"]), create_login(&[]));
    for (login, command) in
        [(&without_roles, vec!["list"]), (&eve, [&["plan", "--queue", "q"], &REASON_OPTIONS[..]].concat())]
    {
        let result = db.queen(login, &command);
        result.expect(1);
        assert!(result.err.contains("GRANT queen_viewer (to look) or queen_operator (to act)"), "{result:?}");
        // This role is for the HTTP server, not for people.
        assert!(!result.err.contains("queen_sidecar"), "{result:?}");
    }
    let sql = shared_cluster().client(&db.database).await;
    sql.batch_execute("ALTER FUNCTION queen.dlq_list_json RENAME TO away").await.unwrap();
    let old = db.queen(&eve, &["list"]);
    old.expect(1);
    assert!(old.err.contains("ALTER EXTENSION queen UPDATE"), "{old:?}");
    sql.batch_execute("DROP EXTENSION queen").await.unwrap();
    let none = db.queen(&eve, &["list"]);
    none.expect(1);
    assert!(none.err.contains("CREATE EXTENSION queen") || none.err.contains("ALTER EXTENSION"), "{none:?}");
    let gone = DeadLetterDatabase { database: "not_there".to_owned() }.queen(&eve, &["list"]);
    gone.expect(1);
    assert!(gone.err.contains("cannot connect to the database ") && gone.err.contains("not_there: "), "{gone:?}");
}

#[tokio::test]
async fn groups_are_paused_and_resumed_and_unknown_groups_are_rejected() {
    let db = DeadLetterDatabase::create(1, json!({})).await;
    let ada = create_login(&["queen_operator"]);
    for command in ["pause-group", "resume-group"] {
        let reason = if command == "pause-group" { &["--reason", "r"][..] } else { &[] };
        for (queue, group) in [("q", "h"), ("r", "g")] {
            let result = db.queen(&ada, &[&[command, queue, group], reason].concat());
            result.expect(3);
            assert!(result.err.contains(&format!("queue {queue} has no consumer group {group}")), "{result:?}");
        }
    }
    let pause = ["pause-group", "q", "g", "--reason", "no sku"];
    assert_eq!(db.queen(&ada, &pause).expect(0), "group g on queue q paused\n");
    assert_eq!(db.queen(&ada, &pause).expect(0), "group g on queue q was paused already\n");
    let stats = db.queen(&ada, &["stats"]);
    assert!(stats.expect(0).contains("paused: g on q, since ") && stats.out.contains(": no sku"), "{stats:?}");
    assert_eq!(db.queen(&ada, &["resume-group", "q", "g", "--json"]).json()["changed"], true);
    assert!(!db.queen(&ada, &["stats"]).expect(0).contains("paused:"));
    db.queen(&ada, &["pause-group", "q", "g"]).expect(2);
}

#[tokio::test]
async fn plan_prints_its_rate_and_destination_and_is_not_created_without_records() {
    let db = DeadLetterDatabase::create(2, json!({})).await;
    let ada = create_login(&["queen_operator"]);
    let nothing = [&["plan", "--queue", "q", "--class", "poison"], &REASON_OPTIONS[..]].concat();
    for command in [nothing.clone(), [&nothing[..], &["--dry-run"]].concat()] {
        let result = db.queen(&ada, &command);
        result.expect(3);
        assert!(result.err.contains("no plan was made"), "{result:?}");
    }
    assert_eq!(db.queen(&ada, &["plan", "--list", "--json"]).json()["plans"], json!([]));
    let plan = [&["plan", "--queue", "q", "--rate", "7", "--canary", "1"], &REASON_OPTIONS[..]].concat();
    let own = db.queen(&ada, &plan);
    assert!(own.expect(0).contains("replays 7 messages a second, canary of 1, each to its own queue\n"), "{own:?}");
    let there = db.queen(&ada, &[&plan[..], &["--to-queue", "q", "--dry-run"]].concat());
    assert!(there.expect(0).contains("each to queue q\n"), "{there:?}");
    let none = db.queen(&ada, &[&plan[..], &["--to-queue", "r", "--dry-run"]].concat());
    assert!(none.expect(0).contains("queue r, which does not exist: the replay will make it"), "{none:?}");
}

#[tokio::test]
async fn payloads_are_printed_only_on_request() {
    let db = DeadLetterDatabase::create(1, json!({})).await;
    let eve = create_login(&["queen_viewer"]);
    let listed = db.queen(&eve, &["list", "--json"]);
    assert!(!listed.expect(0).contains("secret"));
    let id = listed.json()["records"][0]["id"].as_str().unwrap().to_owned();
    assert!(!db.queen(&eve, &["show", &id]).expect(0).contains("WHO"), "an empty table has no header");
    for command in [&["list"][..], &["list", "--json"], &["show", &id], &["show", &id, "--json"]] {
        let without = db.queen(&eve, command);
        assert!(!without.expect(0).contains("secret"), "{without:?}");
        assert!(!without.out.contains('\u{1b}') || command.contains(&"--json"), "{without:?}");
        let with = db.queen(&eve, &[command, &["--payload"]].concat());
        assert!(with.expect(0).contains("secret"), "{with:?}");
    }
}

#[tokio::test]
async fn records_are_repaired_and_discarded() {
    let db = DeadLetterDatabase::create(2, json!({})).await;
    let ada = create_login(&["queen_operator"]);
    let listed = db.queen(&ada, &["list", "--json"]).json();
    let id = |n: usize| listed["records"][n]["id"].as_str().unwrap().to_owned();
    let repair = |id: &str, input: &str| {
        db.queen_with(&ada, &["repair", id, "--payload-file", "-", "--reason", "typo", "--json"], input)
    };
    repair(&id(0), "{").expect(2);
    assert_eq!(repair(&id(0), r#"{"fixed": true}"#).json()["result"], "repaired");
    repair(&id(0), "1").expect(3);
    let discard = |ids: &[&str], cause: &str| {
        db.queen(&ada, &[&["discard", "--cause", cause, "--note", "n", "--json"], ids].concat())
    };
    discard(&[&id(1)], "bored").expect(2);
    assert_eq!(discard(&[&id(0), &id(1)], "test").json(), json!({"discarded": 1, "given": 2}));
    discard(&[&id(1)], "test").expect(3);
    assert_eq!(db.queen(&ada, &["list", "--json"]).json()["records"], json!([]));
}

#[tokio::test]
async fn discard_by_filter_is_not_limited_to_one_page() {
    let db = DeadLetterDatabase::create(52, json!({})).await;
    let ada = create_login(&["queen_operator"]);
    let cut = db.queen(&ada, &["list", "--json"]);
    assert_eq!(cut.json()["records"].as_array().unwrap().len(), 50);
    assert!(cut.err.contains("the first 50 records, and there are more"), "{cut:?}");
    assert_eq!(db.queen(&ada, &["list", "--json", "--limit", "52"]).err, "");
    let discard = ["discard", "--queue", "q", "--match", "$ ? (@.secret > 1)", "--cause", "test", "--note", "n"];
    let dry = db.queen(&ada, &[&discard[..], &["--dry-run"]].concat());
    assert_eq!(dry.expect(0), "dry run: nothing was written\n51 records would be discarded\n");
    assert_eq!(db.queen(&ada, &discard).expect(0), "51 discarded\n");
    db.queen(&ada, &discard).expect(3);
    db.queen(&ada, &["discard", "--cause", "test", "--note", "n"]).expect(2);
    let events = db.queen(&ada, &["events", "--queue", "q"]);
    assert!(events.expect(0).lines().count() == 2 && events.out.contains("discarded_by_filter"), "{events:?}");
}

#[tokio::test]
async fn stats_show_each_kind_of_failure_with_a_fingerprint_for_the_list() {
    let db = DeadLetterDatabase::create(2, json!({})).await;
    let sql = shared_cluster().client(&db.database).await;
    sql.batch_execute("SELECT queen.push('q', '1')").await.unwrap();
    let nack = "SELECT queen.nack(m.lease_id, m.transaction_id, 'no stock', 'dlq') FROM queen.pop('q', 'g') m";
    sql.batch_execute(nack).await.unwrap();
    let eve = create_login(&["queen_viewer"]);
    let stats = db.queen(&eve, &["stats"]);
    let failures: Vec<Vec<&str>> =
        stats.expect(0).lines().skip(4).map(|row| row.split_whitespace().collect()).collect();
    assert_eq!(failures.len(), 2, "{stats:?}");
    for (failure, count) in failures.iter().zip(["2", "1"]) {
        assert_eq!(failure[..3], ["q", "g", count]);
        let listed = db.queen(&eve, &["list", "--fingerprint", failure.last().unwrap(), "--json"]).json();
        assert_eq!(listed["records"].as_array().unwrap().len().to_string(), count);
    }
}

#[tokio::test]
async fn unknown_queues_and_groups_are_errors_instead_of_empty_lists() {
    let db = DeadLetterDatabase::create(1, json!({})).await;
    let ada = create_login(&["queen_operator"]);
    let discard = &["discard", "--cause", "test", "--note", "n"][..];
    for command in [&["list"][..], &["stats"], &["events"], &[&["plan"], &REASON_OPTIONS[..]].concat(), discard] {
        let result = db.queen(&ada, &[command, &["--queue", "p"]].concat());
        result.expect(3);
        assert!(result.err.contains("there is no queue p"), "{result:?}");
    }
    let group = db.queen(&ada, &["list", "--queue", "q", "--group", "h"]);
    group.expect(3);
    assert!(group.err.contains("queue q has no consumer group h"), "{group:?}");
    db.queen(&ada, &["list", "--queue", "q", "--class", "poison"]).expect(0);
}

#[tokio::test]
async fn commands_name_the_paused_group_that_a_canary_waits_for() {
    let db = DeadLetterDatabase::create(3, json!({})).await;
    let ada = create_login(&["queen_operator"]);
    db.queen(&ada, &["pause-group", "q", "g", "--reason", "r"]).expect(0);
    let plan = [&["plan", "--queue", "q", "--canary", "1", "--rate", "1000", "--json"], &REASON_OPTIONS[..]].concat();
    let plan = db.queen(&ada, &plan).json()["planId"].as_str().unwrap().to_owned();
    let resume = "the group is paused: queen dlq resume-group q g";
    for (command, code) in [(&["run", &plan][..], 0), (&["widen", &plan], 1), (&["plan", "--list"], 0)] {
        let result = db.queen(&ada, command);
        result.expect(code);
        assert!(result.out.contains(resume) || result.err.contains(resume), "{command:?}: {result:?}");
    }
    db.queen(&ada, &["resume-group", "q", "g"]).expect(0);
    assert!(!db.queen(&ada, &["plan", "--list"]).expect(0).contains("is paused"));
}

#[tokio::test]
async fn repair_needs_the_payload_that_another_operator_approved() {
    let db = DeadLetterDatabase::create(1, json!({"requireApproval": true})).await;
    let (ada, bob) = (create_login(&["queen_operator"]), create_login(&["queen_operator"]));
    let listed = db.queen(&ada, &["list", "--json"]).json();
    let id = listed["records"][0]["id"].as_str().unwrap();
    let plan = ["plan", "--id", id, "--repair-file", "-", "--reason", "r", "--remediation", "c", "--json"];
    let plan = db.queen_with(&ada, &plan, "{\"n\": 1}\n").json();
    let plan = plan["planId"].as_str().unwrap();
    let approved = db.queen(&bob, &["approve", plan]);
    assert!(approved.expect(0).contains("repair with a payload whose SHA-256 is "), "{approved:?}");
    let repair = ["repair", id, "--payload-file", "-", "--reason", "r"];
    db.queen_with(&ada, &repair, "{\"n\": 2}").expect(4);
    // The same payload as approved, but without the line break that some editors write at the end of a file.
    db.queen_with(&ada, &repair, "{\"n\": 1}").expect(0);
    assert_eq!(db.queen(&ada, &["plan", "--status", plan, "--json"]).json()["state"], "done");
}

#[tokio::test]
async fn exit_status_shows_the_kind_of_error() {
    let db = DeadLetterDatabase::create(1, json!({})).await;
    let (ada, eve) = (create_login(&["queen_operator"]), create_login(&["queen_viewer"]));
    let none = "00000000-0000-0000-0000-0000000000aa";
    for (login, command, code) in [
        (&ada, &["show", none][..], 3),
        (&ada, &["run", none][..], 3),
        (&ada, &["plan", "--status", none][..], 3),
        (&ada, &["show", "x"][..], 2),
        (&ada, &["list", "--class", "silly"][..], 2),
        (&ada, &["list", "--from", "never"][..], 2),
        (&ada, &["plan", "--queue", "q"][..], 2),
        (&ada, &["plan", "--reason", "r", "--remediation", "c"][..], 2),
        (&ada, &["plan", "--reason", " ", "--remediation", "c", "--queue", "q"][..], 2),
        (&ada, &["frobnicate"][..], 2),
        (&eve, &["plan", "--reason", "r", "--remediation", "c", "--queue", "q"][..], 1),
        (&eve, &["list"][..], 0),
        (&"nobody_at_all".to_owned(), &["list"][..], 1),
    ] {
        let result = db.queen(login, command);
        result.expect(code);
        assert_eq!(result.err.is_empty(), code == 0, "{command:?}: {result:?}");
    }
    assert!(db.queen(&ada, &["--help"]).expect(0).contains("Exit status:"));
    assert!(db.queen(&ada, &["plan", "--help"]).expect(0).contains("Examples:"));
}

#[tokio::test]
async fn a_dead_letter_is_shown_with_its_job_and_the_lines_of_its_traceback() {
    let db = DeadLetterDatabase::create(0, json!({})).await;
    let sql = shared_cluster().client(&db.database).await;
    sql.batch_execute("SELECT queen.push('q', '1')").await.unwrap();
    let fail =
        "SELECT queen.nack(lease_id, transaction_id, 'boom', 'dlq', job => 'bill', traceback => E'outer\\ninner')
                  FROM queen.pop('q', 'g', subscription_mode => 'all')";
    sql.batch_execute(fail).await.unwrap();
    let ada = create_login(&["queen_viewer"]);
    let listed = db.queen(&ada, &["list"]);
    let row: Vec<&str> = listed.expect(0).lines().nth(1).unwrap().split_whitespace().collect();
    assert!(row.ends_with(&["bill", "boom"]), "{row:?}");
    let shown = db.queen(&ada, &["show", row[0]]);
    for part in ["job             bill\n", "traceback       outer\n                inner\n"] {
        assert!(shown.expect(0).contains(part), "{shown:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_says_who_gets_its_messages() {
    let db = DeadLetterDatabase::create(1, json!({})).await;
    shared_cluster().psql(&db.database, "SELECT queen.configure_group('q', 'other')");
    let plan = |choice: &str| {
        db.queen("postgres", &[&["plan", "--queue", "q", "--replay-to", choice][..], &REASON_OPTIONS].concat())
    };
    let for_group = plan("Group").expect(0).to_owned();
    assert!(for_group.contains("gets each message: g of q") && !for_group.contains("other of q"), "{for_group}");
    assert!(plan("all").expect(0).contains("processed them: other of q"));
    plan("g").expect(2);
}
