//! Calls every operation of the OpenAPI document and every command of `queen dlq`. Unless this file says otherwise, one
//! must fail without its shard, so a new one cannot be forgotten.

use crate::{DATABASE, Setup};
use queen_tests::SUPERUSER;
use queen_tests::sidecar::{Response, Sidecar, Value, json, program};
use std::process::{Command, Output};

pub const MISSING_SHARDS: &str = "x-queen-missing-shards";

const SECRET: &str = "the secret of the tests with two shards";
/// A token of the administrator ada, signed with [`SECRET`]. Some routes need a person.
pub const TOKEN: &str = "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhZGEiLCJyb2xlIjoiYWRtaW4iLCJleHAiOjQxMDI0NDQ4MDB9.fRAeMwA-p_ko3oPligz-dgZH5uJDi6Nh9QjjYrFsgAc";

/// Operations that show or change only the sidecar.
const LOCAL: &str = "ping metrics openapi index console consoleIndex consolePage me login logout systemMetrics \
    workerMetrics queueLag queueOps queueParked retention statusAnalytics statusBuffers getMaintenance \
    setMaintenance getPopMaintenance setPopMaintenance sharedState notify sharedStateStats interInstanceStats checkup";
/// Operations that cover all queues, unless they get the parameter `queue`.
const LISTS: &str = "health prometheus statusNow getStatus statusQueues refreshStats workload partitionLiveness history \
    listQueues findNames overview namespaces tasks listGroups laggingPartitions getGroup listMessages findMessages \
    listJobs countJobs findJobs listWorkers listFlows listSchedules tracesByName traceNames popMatching listDeadLetters \
    listDeadLetterEvidence listFailures deadLetterStats deadLetterEvents listDiscardRequests listReplayPlans postgresStats \
    listPeople";
/// Lists that pick their queue from a list over all queues.
const FILTERED_LISTS: &str = "statusQueues workload";

/// Commands that need the shard of `{queue}`.
const COMMANDS: [&str; 28] = [
    "list --queue {queue}",
    "stats --queue {queue}",
    "events --queue {queue}",
    "events --plan {plan}",
    "events --id {id}",
    "show {id}",
    "export",
    "export --queue {queue}",
    "plan --status {plan}",
    "plan --queue {queue} --reason r --remediation r",
    "plan --id {id} --reason r --remediation r",
    "replay --queue {queue} --blocking --reason r --remediation r",
    "replay --plan {plan}",
    "approve {plan}",
    "run {plan}",
    "widen {plan}",
    "pause {plan}",
    "resume {plan}",
    "cancel {plan}",
    "send-repair {plan}",
    "pause-group {queue} g --reason r",
    "resume-group {queue} g",
    "discard {id} --cause test --note n",
    "discard {id} --cause test --note n --request",
    "discard --queue {queue} --cause test --note n",
    "approve-discard {request}",
    "reject-discard {request}",
    "repair {id} --payload-file ../sidecar/console/package.json --reason r",
];
const LIST_COMMANDS: [&str; 5] = ["list", "stats", "events", "plan --list", "discard-requests"];

pub fn sidecar_with_tokens(setup: &Setup) -> Sidecar {
    Sidecar::start_with(setup.router, DATABASE, &[("JWT_ENABLED", "true"), ("JWT_SECRET", SECRET)])
}

/// Gives a queue one object of each kind, and returns their ids by the names of parameters.
pub async fn fill(setup: &Setup, http: &Sidecar, shard: usize, queue: &str) -> Value {
    let router = setup.session().await;
    let mut values = json!({
        "queue": queue, "partition": "Default", "group": "g", "timerKey": "k", "traceName": "n", "prefix": "q", "name": "s",
        "path": "queues", "offset": 0, "state": "scheduled", "text": "k",
    });
    let mut letters = Vec::new();
    for _ in 0..3 {
        http.push(queue, &[json!(1)]).await;
        let message = &http.pop(queue, "consumerGroup=g&subscriptionMode=all").await[0];
        http.ack(message, "dlq").await;
        letters.push(router.one(&format!("SELECT id FROM queen.dlq('{queue}', max_rows => 1)")).await);
        for name in ["transactionId", "partitionId", "leaseId"] {
            values[name] = message[name].clone();
        }
    }
    for (name, query) in [
        ("plan", format!("queen.dlq_plan('r', 'c', '{{{}}}', repair => '7') ->> 'planId'", letters[0])),
        ("request", format!("queen.dlq_request_discard('{{{}}}', 'test', 'n') ->> 'requestId'", letters[1])),
        ("messageId", format!("message_id FROM queen.push('{queue}', '1', delay => '1 day', timer_key => 'k')")),
        ("fingerprint", format!("min(fingerprint) FROM queen.dlq('{queue}')")),
    ] {
        values[name] = router.one(&format!("SELECT {query}")).await.into();
    }
    router.run(&format!("SELECT queen.schedule('{queue}', 's', '0 0 29 2 *', '1')")).await;
    values["id"] = letters[2].as_str().into();
    values["flowId"] = setup.shard(shard).await.one(&format!("SELECT queen.open_flow('{queue}', '1')")).await.into();
    values
}

pub struct Operation {
    pub id: String,
    pub method: String,
    path: String,
    parameters: Vec<Value>,
}

/// Returns all operations, those that delete last.
pub fn operations() -> Vec<Operation> {
    let document: Value = serde_json::from_str(queen_openapi::DOCUMENT).expect("JSON");
    let resolve =
        |item: &Value| item["$ref"].as_str().and_then(|to| document.pointer(&to[1..])).unwrap_or(item).clone();
    let mut all = Vec::new();
    for (path, methods) in document["paths"].as_object().expect("paths") {
        for (method, operation) in methods.as_object().expect("methods") {
            let parameters = operation["parameters"].as_array().into_iter().flatten().map(resolve).collect();
            let (id, method) = (text(&operation["operationId"]), method.to_uppercase());
            all.push(Operation { id, method, path: path.clone(), parameters });
        }
    }
    all.sort_by_key(|operation| operation.method == "DELETE");
    all
}

impl Operation {
    fn is_in(&self, ids: &str) -> bool {
        ids.split_whitespace().any(|id| id == self.id)
    }

    /// Sends a valid request. It names the queue wherever the operation takes one, unless `values` has none.
    pub async fn call(&self, http: &Sidecar, values: &Value) -> Response {
        let mut path =
            self.path.replace("plans/{id}", "plans/{plan}").replace("requests/{id}", "requests/{request}") + "?";
        for parameter in self.parameters.iter().filter(|parameter| parameter["in"] == "query") {
            let name = text(&parameter["name"]);
            if parameter["required"] == true || (name == "queue" && values["queue"].is_string()) {
                path += &format!("{name}={{{name}}}&");
            }
        }
        if self.id == "popMatching" {
            path += "namespace=none";
        }
        let request = http.request(self.method.parse().expect("a method"), &expand(&path, values)).bearer_auth(TOKEN);
        http.send(request.body(self.body(values).map(|body| body.to_string()).unwrap_or_default())).await
    }

    fn body(&self, values: &Value) -> Option<Value> {
        let [queue, id, partition, transaction] =
            ["queue", "id", "partitionId", "transactionId"].map(|key| &values[key]);
        let items = json!([{ "queue": queue, "payload": 1 }]);
        let ack = json!({ "partitionId": partition, "transactionId": transaction, "status": "completed" });
        Some(match self.id.as_str() {
            "push" => json!({ "items": items }),
            "transaction" => json!({ "operations": [{ "type": "push", "items": items }] }),
            "ack" => ack,
            "ackBatch" => json!({ "acknowledgments": [ack] }),
            "extendLease" => json!({ "seconds": 60 }),
            "setProgress" => json!({ "transactionId": transaction, "progress": 1 }),
            "configure" => json!({ "queue": queue, "options": { "retryLimit": 1 } }),
            "applyTimers" => json!({ "operations": [{ "op": "cancel", "queue": queue, "timerKey": "k" }] }),
            "declareSchedule" => json!({ "cron": "0 0 29 2 *", "payload": 1 }),
            "failMatchingJobs" | "runMatchingJobsNow" | "cancelMatchingJobs" => json!({ "filter": { "queue": queue } }),
            "recordTrace" => json!({ "partitionId": partition, "transactionId": transaction, "data": { "a": 1 } }),
            "revealMessage" => json!({ "partitionId": partition, "offset": 0 }),
            "noteFailure" => json!({ "queue": queue, "group": "g", "fingerprint": values["fingerprint"], "note": "n" }),
            "pauseGroup" => json!({ "reason": "r" }),
            "repairDeadLetter" => json!({ "payload": 2, "reason": "r" }),
            "planReplay" => json!({ "reason": "r", "remediation": "r", "ids": [id] }),
            "discardDeadLetters" | "requestDiscard" => json!({ "ids": [id], "cause": "test", "note": "n" }),
            "seek" | "seekPartition" => json!({ "toEnd": true }),
            "setSubscription" => json!({ "subscriptionTimestamp": "2026-01-01T00:00:00Z" }),
            "setMaintenance" | "setPopMaintenance" => json!({ "enabled": false }),
            "notify" => json!({ "queue": queue }),
            _ => return None,
        })
    }
}

/// Returns the wrong answers of routes while `shard` is away. `lost` names its objects, and `healthy` those of the other.
pub async fn routes(http: &Sidecar, shard: usize, lost: &Value, healthy: &Value) -> Vec<String> {
    let mut any_queue = lost.clone();
    any_queue["queue"] = Value::Null;
    let mut wrong = Vec::new();
    for operation in operations() {
        let mut expect = async |values: &Value, allowed: &[&str]| {
            let response = operation.call(http, values).await;
            let answer = match (response.status, response.headers.get(MISSING_SHARDS)) {
                (500, _) => "failed",
                (200..300, None) => "complete",
                (200..300, Some(missing)) if *missing == shard.to_string() => "partial",
                _ => "something else",
            };
            if !allowed.contains(&answer) {
                let (id, queue, Response { status, text, .. }) = (&operation.id, &values["queue"], response);
                wrong.push(format!(
                    "{id} for {queue}: {answer}, not {allowed:?}: {status} {text:.200} \
                     (a new operation may need \"{id}\" in LOCAL, LISTS or `body` of tests/shards/walk.rs)"
                ));
            }
        };
        if operation.is_in(LOCAL) {
            expect(lost, &["complete"]).await;
            continue;
        }
        if operation.is_in(LISTS) {
            expect(&any_queue, &["partial"]).await;
            if operation.parameters.iter().all(|parameter| parameter["name"] != "queue") {
                continue;
            }
        }
        expect(lost, &[if operation.is_in(FILTERED_LISTS) { "partial" } else { "failed" }]).await;
        if operation.method == "GET" {
            let names_queue = operation.path.contains("{queue}");
            expect(healthy, if names_queue { &["complete"] } else { &["complete", "partial"] }).await;
        }
    }
    wrong
}

/// Returns the wrong answers of commands, as [`routes`] does.
pub fn commands(setup: &Setup, shard: usize, lost: &Value, healthy: &Value) -> Vec<String> {
    let help = String::from_utf8(dlq(setup, "--help").stdout).expect("text");
    let listed = help.split_once("Commands:\n").expect("commands").1.lines().take_while(|line| !line.is_empty());
    for name in listed.filter(|line| !line.starts_with("   ")).filter_map(|line| line.split_whitespace().next()) {
        let is_tried = COMMANDS.iter().chain(&LIST_COMMANDS).any(|line| line.split(' ').next() == Some(name));
        assert!(is_tried || name == "help", "add the command {name} to this test");
    }
    let mut wrong = Vec::new();
    let mut expect = |line: &str, status: i32, complaint: Option<&str>, printed: &str| {
        let output = dlq(setup, line);
        let (stdout, stderr) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        let is_told = complaint.map_or(!stderr.contains("shard"), |complaint| stderr.contains(complaint));
        if output.status.code() != Some(status) || !is_told || !stdout.contains(printed) {
            wrong.push(format!("{line}: {} {stderr} {stdout:.200}", output.status));
        }
    };
    for line in COMMANDS {
        expect(&expand(line, lost), 1, Some("a shard cannot be reached"), "");
    }
    for line in LIST_COMMANDS {
        let warning = format!("may be incomplete, because shard {shard} cannot be reached");
        expect(&format!("{line} --json"), 0, Some(&warning), "missingShards");
    }
    for line in COMMANDS.iter().filter(|line| line.ends_with("--queue {queue}")) {
        expect(&expand(line, healthy), 0, None, &text(&healthy["queue"]));
    }
    wrong
}

pub fn dlq(setup: &Setup, line: &str) -> Output {
    let (host, port) = (setup.router.socket_dir().display(), setup.router.port());
    let url = format!("host={host} port={port} user={SUPERUSER} dbname={DATABASE}");
    let mut command = Command::new(program());
    command.env_clear().env("DATABASE_URL", url).arg("dlq").args(line.split(' '));
    tokio::task::block_in_place(|| command.output()).expect("queen dlq")
}

pub fn expand(template: &str, values: &Value) -> String {
    let values = values.as_object().expect("values").iter();
    values.fold(template.to_owned(), |line, (name, value)| line.replace(&format!("{{{name}}}"), &text(value)))
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}
