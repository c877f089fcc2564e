//! `queen dlq replay`, and what the sidecar says about blocked keys and the order of replays.

use crate::cli::{CommandResult, DeadLetterDatabase, REASON_OPTIONS, create_login};
use crate::prometheus::scrape;
use crate::sidecar;
use queen_tests::sidecar::{Sidecar, json};
use queen_tests::{Client, shared_cluster};
use std::time::Duration;

/// Settles the next message of the group `g`, if there is one.
async fn settle(sql: &Client, status: &str) {
    let statement = "WITH m AS MATERIALIZED (SELECT * FROM queen.pop('q', 'g', batch => 1, subscription_mode => 'all')) \
         SELECT (queen.ack(m.partition_id, m.transaction_id, $1, 'g', m.lease_id)).success FROM m";
    sql.query(statement, &[&status]).await.unwrap();
}

/// Blocks three keys, each with one follower.
async fn block_keys(sql: &Client) {
    sql.batch_execute("SELECT queen.configure('q', '{}')").await.unwrap();
    settle(sql, "dlq").await;
    let setup = r#"SELECT queen.configure_group('q', 'g', '{"blockOnDeadLetter": true}');
                   SELECT queen.push('q', to_jsonb(n), 'k' || n % 3) FROM generate_series(1, 6) n"#;
    sql.batch_execute(setup).await.unwrap();
    for _ in 0..3 {
        settle(sql, "dlq").await;
    }
}

struct Incident {
    db: DeadLetterDatabase,
    sql: Client,
    login: String,
}

impl Incident {
    async fn new() -> Self {
        let db = DeadLetterDatabase::create(0, json!({})).await;
        let sql = shared_cluster().client(&db.database).await;
        block_keys(&sql).await;
        Incident { db, sql, login: create_login(&["queen_operator"]) }
    }

    /// Runs a command beside a consumer that gives each message this status.
    async fn run(&self, arguments: &[&str], status: &str) -> CommandResult {
        let mut child = self.db.start(&self.login, &[&["dlq"], arguments].concat());
        while child.try_wait().unwrap().is_none() {
            settle(&self.sql, status).await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        child.wait_with_output().unwrap().into()
    }

    async fn text(&self, query: &str) -> String {
        self.sql.query_one(&format!("SELECT ({query})::text"), &[]).await.unwrap().get(0)
    }
}

const BLOCKED: &str = "queen.count_blocked_keys('q', 'g')";
const PLAN: &str = "SELECT plan_id FROM queen.replay_plans";

fn replay<'a>(more: &[&'a str]) -> Vec<&'a str> {
    [&["replay", "--queue", "q", "--blocking"], &REASON_OPTIONS[..], more].concat()
}

#[tokio::test]
async fn the_command_stops_at_a_failed_canary_and_frees_all_keys_after_a_good_one() {
    let incident = Incident::new().await;
    let queen = |arguments: &[&str]| incident.db.queen(&incident.login, arguments);
    assert_eq!(queen(&["list", "--blocking", "--json"]).json()["total"], 3);
    assert!(queen(&replay(&["--dry-run"])).expect(0).contains("frees 3 blocked keys"));
    let failed = incident.run(&replay(&["--canary", "1"]), "dlq").await;
    let plan = incident.text(PLAN).await;
    assert!(failed.expect(1).contains("2 remaining") && failed.err.contains(&format!("queen dlq cancel {plan}")));
    assert!(!failed.err.contains("deadline"), "{failed:?}");
    assert_eq!(incident.text(BLOCKED).await, "3");
    queen(&["cancel", &plan]).expect(0);

    assert_eq!(incident.run(&replay(&["--canary", "1", "--json"]), "completed").await.json()["moved"], 3);
    assert_eq!(incident.text(BLOCKED).await, "0");
    queen(&replay(&[])).expect(3);
    queen(&["replay", "--blocking", "--plan", &plan]).expect(2);
}

#[tokio::test]
async fn a_plan_that_is_all_canary_fails_with_its_messages() {
    let failed = Incident::new().await.run(&replay(&[]), "dlq").await;
    assert!(failed.expect(1).contains(": done") && failed.err.contains("of the canary have failed"), "{failed:?}");
}

#[tokio::test]
async fn the_command_goes_on_after_an_approval_and_after_a_timeout() {
    let incident = Incident::new().await;
    incident.text(r#"queen.configure('q', '{"requireApproval": true}')"#).await;
    let stopped = incident.db.queen(&incident.login, &replay(&["--canary", "1"]));
    stopped.expect(4);
    let plan = incident.text(PLAN).await;
    assert!(stopped.err.contains(&format!("queen dlq replay --plan {plan}")), "{stopped:?}");
    assert_eq!(incident.text(BLOCKED).await, "3");
    incident.db.queen(&create_login(&["queen_operator"]), &["approve", &plan]).expect(0);
    let alone = incident.db.queen(&incident.login, &["replay", "--plan", &plan, "--canary-timeout", "0"]);
    assert!(alone.expect(1).contains("2 remaining") && alone.err.contains("not processed in time"), "{alone:?}");
    incident.run(&["replay", "--plan", &plan], "completed").await.expect(0);
    assert_eq!(incident.text(BLOCKED).await, "0");
}

#[tokio::test]
async fn metrics_and_routes_show_blocked_keys() {
    let http = sidecar().await;
    block_keys(&http.sql().await).await;
    let metrics = scrape(&http, "/metrics/prometheus", "*/*").await;
    for (name, value) in [("keys", "3\n"), ("waiting_events", "3\n"), ("oldest_age_seconds", "")] {
        assert!(metrics.contains(&format!(r#"queen_blocked_{name}{{queue="q",group="g"}} {value}"#)), "{metrics}");
    }
    assert_eq!(http.get("/api/v1/dlq/list?status=blocking").await.expect(200)["total"], 3);
    let plan = json!({"reason": "r", "remediation": "c", "filter": {"blocking": true}});
    assert_eq!(http.post("/api/v1/dlq/plans", &plan).await.expect(201)["waitingEvents"], 3);
    http.get("/api/v1/dlq/plans").await.expect(200);
}

/// Leaves dead letters of the messages 1, 2 and 4 of one key. The group has completed 3. Returns their ids, and the database.
async fn overtake(sql: &Client) -> (Vec<String>, DeadLetterDatabase) {
    sql.batch_execute("SELECT queen.push('q', to_jsonb(n), 'k') FROM generate_series(1, 4) n").await.unwrap();
    for status in ["dlq", "dlq", "completed", "dlq"] {
        settle(sql, status).await;
    }
    let list = r#"SELECT id::text, current_database()::text FROM queen.dlq('q') ORDER BY "offset""#;
    let rows = sql.query(list, &[]).await.unwrap();
    (rows.iter().map(|row| row.get(0)).collect(), DeadLetterDatabase { database: rows[0].get(1) })
}

#[tokio::test]
async fn plans_and_repairs_over_http_need_a_decision_about_overtaken_dead_letters() {
    let http = sidecar().await;
    let (ids, _) = overtake(&http.sql().await).await;
    let mut plan = json!({"reason": "r", "remediation": "c", "filter": {"queue": "q"}});
    let refused = http.post("/api/v1/dlq/plans", &plan).await;
    assert_eq!(refused.expect(409)["code"], "overtaken");
    assert!(refused.expect(409)["hint"].to_string().contains("ifOvertaken"));
    for (decision, planned) in [("skip", 1), ("replay", 3)] {
        plan["ifOvertaken"] = decision.into();
        assert_eq!(http.post("/api/v1/dlq/plans", &plan).await.expect(201)["planned"], planned);
    }
    plan["ifOvertaken"] = "yes".into();
    http.post("/api/v1/dlq/plans", &plan).await.expect(400);

    let (path, mut repair) = (format!("/api/v1/dlq/{}/repair", ids[0]), json!({"payload": 1, "reason": "r"}));
    http.post(&path, &repair).await.expect(409);
    repair["ifOvertaken"] = "replay".into();
    http.post(&path, &repair).await.expect(200);

    let of_queen_mq = http.post(&format!("/api/v1/dlq/{}/replay", ids[1]), &json!({})).await;
    assert!(of_queen_mq.expect(200)["warning"].to_string().contains("out of order"));
}

#[tokio::test]
async fn the_commands_need_a_decision_about_overtaken_dead_letters() {
    let http = sidecar().await;
    let (ids, db) = overtake(&http.sql().await).await;
    let login = create_login(&["queen_operator"]);
    let run = |command: &str, more: &[&str]| {
        let usual = [command, "--queue", "q", "--canary", "0", "--reason", "r", "--remediation", "c"];
        db.queen(&login, &[&usual[..], more].concat())
    };
    for command in ["plan", "replay"] {
        let refused = run(command, &[]);
        refused.expect(1);
        assert!(refused.err.contains("2 dead letter(s) are overtaken"), "{refused:?}");
        assert!(refused.err.contains("--if-overtaken skip"), "{refused:?}");
        assert!(
            run(command, &["--dry-run"]).expect(0).contains("2 are overtaken by newer messages of their key; decide")
        );
    }
    assert!(run("replay", &["--if-overtaken", "skip"]).expect(0).contains("1 moved"));
    run("replay", &["--if-overtaken", "skip"]).expect(3);

    let repair = ["repair", &ids[0], "--payload-file", "-", "--reason", "r"];
    let refused = db.queen_with(&login, &repair, "1");
    refused.expect(1);
    assert!(refused.err.contains("--if-overtaken replay"), "{refused:?}");
    db.queen_with(&login, &[&repair[..], &["--if-overtaken", "replay"]].concat(), "1").expect(0);
    assert!(run("replay", &["--if-overtaken", "replay"]).expect(0).contains("1 moved"));
}

#[tokio::test]
async fn a_dead_letter_that_is_cancelled_over_http_is_not_replayed() {
    let http = sidecar().await;
    let sql = http.sql().await;
    let pushed = sql.query_one("SELECT message_id::text FROM queen.push('q', '1', 'k')", &[]).await.unwrap();
    settle(&sql, "dlq").await;
    let path = format!("/api/v1/jobs/q/{}/cancel", pushed.get::<_, &str>(0));
    assert_eq!(http.post(&path, &json!({"group": "g"})).await.expect(200)["result"], "cancelled");
    let plan = json!({"reason": "r", "remediation": "c", "filter": {"queue": "q"}, "dryRun": true});
    assert_eq!(http.post("/api/v1/dlq/plans", &plan).await.expect(200)["planned"], 0);
}

#[tokio::test]
async fn the_command_frees_a_key_that_several_dead_letters_of_a_batch_block() {
    let incident = Incident::new().await;
    incident.text("SELECT count(queen.push('q', to_jsonb(n), 'batch')) FROM generate_series(1, 2) n").await;
    let fail = r#"SELECT queen.fail_once(lease_id, array_agg(message_id), '{"error": "e"}')
                    FROM queen.pop('q', 'g', partition => 'batch', batch => 2) GROUP BY lease_id"#;
    assert_eq!(incident.text(fail).await, "2");
    let plan = incident.db.queen(&incident.login, &replay(&["--dry-run", "--json"])).json();
    assert_eq!(json!([plan["planned"], plan["blockedKeys"]]), json!([5, 4]));
    incident.run(&replay(&[]), "completed").await.expect(0);
    assert_eq!(incident.text(BLOCKED).await, "0");
}

#[tokio::test]
async fn routes_and_commands_select_one_key() {
    let incident = Incident::new().await;
    let another_group = "SELECT count(queen.nack(lease_id, transaction_id, 'gone', 'dlq')) \
                           FROM queen.pop('q', 'h', 1, 'k1', subscription_mode => 'all')";
    incident.text(another_group).await;
    let http = Sidecar::start(shared_cluster(), &incident.db.database);
    let list = async |more: &str| http.get(&format!("/api/v1/dlq/list?partition=k1{more}")).await.expect(200);
    let first = list("&limit=1").await;
    let rest = list(&format!("&after={}", first["next"].as_str().unwrap())).await;
    assert_eq!(json!([first["total"], first["records"][0]["blocksKey"], first["records"][1]]), json!([2, false, null]));
    assert_eq!(json!([rest["next"], rest["records"][0]["blocksKey"], rest["records"][1]]), json!([null, true, null]));
    assert_eq!(list("&error=gone").await, json!({"total": null, "records": first["records"], "next": null}));
    assert_eq!(list("&queue=other").await, json!({"total": 0, "records": [], "next": null}));
    assert_eq!(http.get("/api/v1/dlq/failures?partition=k1").await.expect(200)["messages"], 2);
    let exported = http.get("/api/v1/dlq/export?partition=k1").await.text;
    assert_eq!(exported.lines().count(), 2);
    http.delete("/api/v1/dlq?queue=q&partition=k1").await.expect(400);
    let discard = json!({"cause": "test", "note": "n", "filter": {"partition": "k2"}});
    assert_eq!(http.post("/api/v1/dlq/discard", &discard).await.expect(200)["discarded"], 1);

    let queen = |arguments: &[&str]| incident.db.queen(&incident.login, &[arguments, &["--partition", "k1"]].concat());
    assert_eq!(queen(&["export"]).expect(0), exported);
    let fourth_column = |arguments: &[&str]| -> Vec<String> {
        queen(arguments)
            .expect(0)
            .lines()
            .skip(1)
            .map(|line| line.split_whitespace().nth(3).unwrap().to_owned())
            .collect()
    };
    assert_eq!(fourth_column(&["list"]), ["pending"; 2], "a script gets the released columns");
    assert_eq!(fourth_column(&["list", "--keys"]), ["k1"; 2]);
    assert_eq!(queen(&replay(&["--canary", "0", "--json"])).json()["moved"], 1);
    assert_eq!(incident.text("SELECT partition FROM queen.blocked_keys").await, "k0");
    http.get("/api/v1/dlq/plans").await.expect(200);
}

#[tokio::test]
async fn a_canary_that_is_retried_is_named_with_the_way_past_it() {
    let incident = Incident::new().await;
    let queen = |arguments: &[&str]| incident.db.queen(&incident.login, arguments);
    let slow = queen(&replay(&["--canary", "1", "--canary-timeout", "0"]));
    assert!(!slow.err.contains("being retried"), "{slow:?}");
    let fail = "SELECT partition FROM queen.pop('q', 'g', 1), queen.nack(lease_id, transaction_id, 'status 503', delay => '1 hour')";
    let (key, plan) = (incident.text(fail).await, incident.text(PLAN).await);
    let retried = queen(&["replay", "--plan", &plan, "--canary-timeout", "0"]);
    assert_eq!(retried.expect(1), slow.expect(1));
    for (result, code) in [(retried, 1), (queen(&["plan", "--status", &plan]), 0), (queen(&["widen", &plan]), 1)] {
        result.expect(code);
        assert!(result.err.contains(&format!("key {key} of q, attempt 1: status 503")), "{result:?}");
        assert!(result.err.contains(&format!("queen dlq widen {plan} --force")), "{result:?}");
    }
    let http = Sidecar::start(shared_cluster(), &incident.db.database);
    assert_eq!(
        http.get(&format!("/api/v1/dlq/plans/{plan}")).await.expect(200)["canaryRetries"][0]["error"],
        "status 503"
    );
    queen(&["widen", &plan, "--force"]).expect(0);
    assert_eq!(incident.text(BLOCKED).await, "0");
}
