//! A marker in the payloads of encrypted queues goes through every feature and library, and is then stored nowhere.
//!
//! The control takes the same way through plain queues, and must find its marker in each kind of place.

use crate::LANGUAGES;
use crate::flows;
use crate::process::wait_for;
use crate::scene::{BRIEF_WAIT, ENDLESS, QUEUE, Scene, job, task, with};
use queen_tests::Cluster;
use queen_tests::session::quote;
use queen_tests::sidecar::Sidecar;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::process::Command;

/// No masking knows its form, so only encryption can hide it.
const MARKER: &str = "quokkamarker";
/// The marker as a JSON text, in base64.
const IN_BASE64: &str = "InF1b2trYW1hcmtlciI=";

/// The tables in which the control must find the marker.
const TABLES: [&str; 8] =
    ["dead_letter_record", "flow", "job_value", "replay_plan", "segment", "timer", "trace", "dlq_event"];

pub async fn a_marker_in_encrypted_queues_is_in_no_table_dump_wal_file_or_log() {
    assert_eq!(places_after_journey(json!({"encryptionEnabled": true})).await, BTreeSet::new());
}

pub async fn a_marker_in_plain_queues_is_found_in_tables_dump_wal_and_files() {
    let places = places_after_journey(json!({})).await;
    let tables = TABLES.map(|table| format!("table {table}"));
    for place in tables.iter().map(String::as_str).chain([".dump", "data/pg_wal/", "data/base/", "pushes.redb"]) {
        assert!(places.iter().any(|found| found.contains(place)), "{place} is not among {places:#?}");
    }
}

async fn places_after_journey(options: Value) -> BTreeSet<String> {
    let key = format!("k:{}", "5a".repeat(32));
    // Leaked, because a sidecar needs a static cluster. The cluster's guard removes it when this process ends.
    let cluster: &'static Cluster = Box::leak(Box::new(Cluster::start_with(&[
        ("queen.encryption_keys", &key),
        // No checkpoint may remove WAL before the search.
        ("wal_keep_size", "1GB"),
    ])));
    let mut scene = Scene::on(cluster, LANGUAGES[0]).await;
    let buffer = cluster.socket_dir().join("buffer");
    let http = Sidecar::start_with(cluster, &scene.database, &[("FILE_BUFFER_DIR", buffer.to_str().unwrap())]);
    let options = with(options, json!({"deadLetterTo": ".dead"}));
    for queue in ["vault", "web", "steps", "booked", QUEUE] {
        scene.session.run(&format!("SELECT queen.configure('{queue}', '{options}')")).await;
    }
    through_http(&http, options["encryptionEnabled"] == true).await;
    through_pushes(&scene).await;
    through_a_job(&scene).await;
    through_dead_letters(&scene).await;
    for &language in LANGUAGES {
        scene.language = language;
        through_a_library(&scene).await;
    }
    // These come last, because their group would keep later jobs from being settled.
    for &language in LANGUAGES {
        scene.language = language;
        through_a_subscriber(&scene).await;
    }
    assert_eq!(scene.session.one("SELECT problem FROM queen.verify()").await, "");

    std::fs::write(cluster.socket_dir().join("sidecar.log"), http.log()).unwrap();
    let mut places = tables_with_marker(&scene).await;
    places.extend(files_with_marker(&scene).await);
    cluster.stop_fast();
    places
}

/// Runs SQL in which `:payload` is a literal with the marker. It must not fail, because PostgreSQL would log its text.
async fn ask(scene: &Scene<'_>, sql: &str) -> String {
    scene.session.one(&sql.replace(":payload", &quote(&payload().to_string()))).await
}

fn payload() -> Value {
    json!({"word": MARKER})
}

/// Waits until a partition has a message, and checks that readers get the marker.
async fn assert_arrives(scene: &Scene<'_>, queue: &str, partition: &str) {
    let newest = format!("SELECT payload_text FROM queen.messages('{queue}', '{partition}')");
    wait_for(&newest, async || !scene.session.one(&newest).await.is_empty()).await;
    assert!(scene.session.one(&newest).await.contains(MARKER), "{queue}, {partition}");
}

async fn through_http(http: &Sidecar, is_encrypted: bool) {
    let as_queen_mq = json!({
        "leaseTime": 300, "retryLimit": 3, "priority": 0, "delayedProcessing": 0, "windowBuffer": 0, "maxSize": 0,
        "retentionSeconds": 0, "completedRetentionSeconds": 0, "encryptionEnabled": false,
    });
    http.configure("web", &as_queen_mq).await;
    let item = json!({"queue": "web", "payload": payload()});
    http.push("web", &[payload()]).await;
    let message = &http.pop("web", "wait=true&timeout=60000").await[0];
    assert_eq!(message["data"], payload());
    let address = json!({"transactionId": message["transactionId"], "partitionId": message["partitionId"]});
    http.post("/api/v1/traces", &with(address, json!({"data": payload()}))).await.expect(201);
    http.ack(message, "dlq").await;
    let dead = http.get("/api/v1/dlq?queue=web").await.expect(200);
    let replay = format!("/api/v1/dlq/{}/replay", dead["messages"][0]["id"].as_str().unwrap());
    http.post(&replay, &json!({"queue": "web.again"})).await.expect(200);
    http.post("/api/v1/transaction", &json!({"operations": [{"type": "push", "items": [item]}]})).await.expect(200);
    let timer =
        json!({"op": "schedule", "queue": "web", "timerKey": "k", "delayMs": 1, "txn": "k", "payload": IN_BASE64});
    http.post("/api/v1/timers", &json!({"operations": [timer]})).await.expect(200);
    let refused = with(item.clone(), json!({"transactionId": ""}));
    http.post("/api/v1/push", &json!({"items": [refused]})).await.expect(400);

    let switch = async |is_on: bool| http.post("/api/v1/system/maintenance", &json!({"enabled": is_on})).await;
    switch(true).await.expect(200);
    http.post("/api/v1/push", &json!({"items": [item]})).await.expect(if is_encrypted { 503 } else { 201 });
    // The buffer stays as it is, so that the search sees it.
}

async fn through_pushes(scene: &Scene<'_>) {
    let item = |partition: &str| json!({"queue": "vault", "partition": partition, "payload": payload()});
    for sql in [
        "SELECT queen.push('vault', :payload, 'push')",
        "SELECT queen.push_many('vault', ARRAY[:payload]::jsonb[], 'many')",
        &format!("SELECT queen.push_batch('[{}]')", item("batch")),
        &format!("SELECT queen.push_items('[{}]')", item("items")),
        &format!("SELECT queen.transaction('[{}]')", json!({"type": "push", "items": [item("transaction")]})),
        "BEGIN; SELECT queen.push('vault', :payload, 'prepared'); PREPARE TRANSACTION 'p'",
        "CHECKPOINT",
        "COMMIT PREPARED 'p'",
        // Over 4 MB of pushes go through a temporary file.
        "SELECT count(queen.push('vault', :payload::jsonb || jsonb_build_object('filler', repeat('x', 900000)), 'large'))
           FROM generate_series(1, 6)",
        "SELECT queen.push('vault', :payload, 'timer', delay => '10 ms')",
        "SELECT queen.push('vault', :payload, 'later', delay => '1 day', timer_key => 'debounced') FROM generate_series(1, 2)",
        "SELECT queen.schedule('vault', 'yearly', '0 0 1 1 *', :payload, 'schedule')",
        "SELECT queen.run_schedule('vault', 'yearly')",
        "SELECT queen.seal_flow(queen.open_flow('vault', :payload, 'last job'))",
        "SELECT queen.push_to_flow(queen.open_flow('vault', :payload, 'open flow'), 'vault', :payload, 'member')",
    ] {
        ask(scene, sql).await;
    }
    let partitions = "push,many,batch,items,transaction,prepared,large,timer,schedule,last job,member";
    for partition in partitions.split(',') {
        assert_arrives(scene, "vault", partition).await;
    }
}

/// Returns the `FROM` item `m`, which is the next message of a partition.
fn pop(partition: &str) -> String {
    format!("queen.pop('vault', 'g', 1, '{partition}', subscription_mode => 'all') m")
}

async fn through_a_job(scene: &Scene<'_>) {
    let id = ask(scene, "SELECT message_id FROM queen.push('vault', :payload, 'job')").await;
    let retry = format!(
        "SELECT queen.set_progress(m.lease_id, m.transaction_id, m.payload),
                queen.record_trace(m.partition_id, m.transaction_id, m.payload::json, 'g', trace_names => '{{steps}}'),
                queen.nack(m.lease_id, m.transaction_id, 'try again', delay => '1 ms') FROM {}",
        pop("job")
    );
    assert_eq!(ask(scene, &retry).await, "t");
    let complete = format!(
        "SELECT a.success FROM {}, queen.ack_with_result(m.lease_id, m.transaction_id, m.payload_text) a",
        pop("job")
    );
    wait_for("the retry", async || ask(scene, &complete).await == "t").await;
    let progress = format!("SELECT queen.set_progress(m.lease_id, m.transaction_id, m.payload) FROM {}", pop("push"));
    assert_eq!(ask(scene, &progress).await, "t");
    for read in
        [&*format!("result FROM queen.job_result('vault', '{id}', 'g')"), "data FROM queen.traces_by_name('steps')"]
    {
        assert!(ask(scene, &format!("SELECT {read}")).await.contains(MARKER), "{read}");
    }
    let by_text = json!({"queue": "vault", "consumerGroup": "g", "partition": "many", "text": MARKER});
    ask(scene, &format!("SELECT queen.fail_jobs('{by_text}', reason => 'given up')")).await;
}

/// Returns the id of a new dead letter.
async fn dead_letter(scene: &Scene<'_>, partition: &str) -> String {
    ask(scene, &format!("SELECT queen.push('vault', :payload, '{partition}')")).await;
    ask(scene, &format!("SELECT queen.nack(m.lease_id, m.transaction_id, 'boom', 'dlq') FROM {}", pop(partition)))
        .await;
    ask(scene, &format!("SELECT id FROM queen.dlq('vault') WHERE partition = '{partition}'")).await
}

async fn through_dead_letters(scene: &Scene<'_>) {
    let plan =
        |arguments: &str| format!("(queen.dlq_plan('outage', 'mended', '{{:id}}', {arguments}) ->> 'planId')::uuid");
    let by_payload = json!({"queue": "vault", "partition": ":name", "payload": format!("$.word == \"{MARKER}\"")});
    for mode in ["keep", "encrypt", "redact"] {
        ask(scene, &format!(r#"SELECT queen.configure('vault', '{{"deadLetterPayload": "{mode}"}}')"#)).await;
        let moves = [
            "queen.dlq_move_v1(':id', ':name')".to_owned(),
            "queen.dlq_repair(':id', :payload, 'typo', ':name')".to_owned(),
            format!("queen.dlq_run({})", plan("to_queue => ':name'")),
            format!("queen.dlq_send_repair({})", plan("to_queue => ':name', repair => :payload")),
        ];
        let others = [
            "queen.dlq_move_v1(':id')".to_owned(),
            plan("repair => :payload"),
            format!("queen.dlq_discard(NULL, 'test', 'a test', '{by_payload}')"),
        ];
        for (n, call) in moves.iter().chain(&others).enumerate() {
            let name = format!("{mode}{n}");
            let id = dead_letter(scene, &name).await;
            ask(scene, &format!("SELECT {}", call.replace(":id", &id).replace(":name", &name))).await;
            if n < moves.len() {
                assert_arrives(scene, &name, &name).await;
            }
        }
    }
    assert_arrives(scene, "vault.dead", "keep0").await;
    ask(scene, "SELECT queen.dlq_move_all('vault', if_overtaken => 'replay')").await;
    ask(scene, r#"SELECT queen.configure('vault', '{"deadLetterPayload": "keep"}')"#).await;
    dead_letter(scene, "stays").await;
    ask(scene, "SELECT queen.dlq_plan('typo', 'mended', array_agg(id), repair => :payload) FROM queen.dlq('vault') WHERE partition = 'stays'").await;
}

async fn through_a_library(scene: &Scene<'_>) {
    let id = |name: &str| format!("{MARKER} {} {name}", scene.language.name);
    // A transaction id is plain by design.
    let without_id = |item: Value| json!({"queue": item["queue"], "payload": item["payload"]});
    let misfit = json!({"job_type": "task", "payload": {"id": [MARKER], "runs": MARKER}});
    let jobs = [
        task(&id("retried"), &["fail", "defer", "again", "done"]),
        task(&id("exhausted"), &["fail"]),
        task(&id("fatal"), &["fatal"]),
        task(&id("panic"), &["panic"]),
        job("unknown", &id("unknown"), &[]),
        json!({"queue": QUEUE, "payload": {"job_type": "task", "payload": MARKER}}),
        json!({"queue": QUEUE, "payload": misfit}),
        json!({"queue": QUEUE, "payload": MARKER}),
    ];
    scene.push(jobs.map(without_id)).await;
    scene.open_gate();
    let mut worker = scene.worker(json!({
        "attempts": 3, "enqueue": [id("enqueued")], "enqueue_for_later": id("later"), "unknown_jobs_wait": BRIEF_WAIT,
        "trace": true, "sentry": true,
    }));
    for name in ["retried", "enqueued", "later"] {
        scene.event("done", &id(name)).await;
    }
    scene.session.wait_for(&format!("SELECT count(*) = 0 FROM queen.timers WHERE queue = '{QUEUE}'")).await;
    scene.settled().await;
    worker.stop().await;

    // With this file, the job `step` succeeds, and returns its name as its result.
    std::fs::write(scene.folder.join(MARKER), "").unwrap();
    let mut worker = flows::start(scene, scene.language.name, ENDLESS);
    let step = json!({"job_type": "step", "payload": {"name": MARKER}});
    let flow =
        ask(scene, &format!("SELECT queen.configure_flow(queen.open_flow('steps', '{step}'), keep_members => true)"))
            .await;
    ask(scene, &format!("SELECT queen.push_to_flow('{flow}', 'steps', '{step}'), queen.seal_flow('{flow}')")).await;
    let result = format!("SELECT result ->> 0 FROM queen.job_result('steps', '{flow}')");
    wait_for("the last job", async || !ask(scene, &result).await.is_empty()).await;
    assert_eq!(ask(scene, &result).await, format!("{MARKER} {MARKER}"));
    worker.stop().await;
}

async fn through_a_subscriber(scene: &Scene<'_>) {
    let name = scene.language.name;
    let id = format!("{MARKER} {name} event");
    let events = [
        json!({"type": "a", "id": id, "action": "book"}),
        json!({"type": "a", "id": MARKER, "action": "fail"}),
        json!({"type": "a", "id": [MARKER]}),
        json!({"id": MARKER}),
    ];
    let item = |(n, event)| json!({"queue": QUEUE, "partition": format!("{name} {n}"), "payload": event});
    scene.push(events.into_iter().enumerate().map(item)).await;
    scene.subscribe_until_empty(json!({"unknown_jobs_wait": BRIEF_WAIT, "block_on_dead_letter": false})).await;
    scene.event("done", &id).await;
}

fn in_hex() -> String {
    MARKER.bytes().map(|byte| format!("{byte:02x}")).collect()
}

/// Reading a row undoes the compression of TOAST, and `decode_segment` that of queen.
async fn tables_with_marker(scene: &Scene<'_>) -> BTreeSet<String> {
    scene.session.run("SET bytea_output = hex").await;
    let tables = "SELECT relname, oid::regclass FROM pg_class WHERE relkind = 'r' AND oid >= 16384";
    let mut places = BTreeSet::new();
    for row in scene.session.rows(tables).await {
        let [Some(name), Some(table)] = &row[..] else { panic!("{row:?}") };
        let rows = match name.as_str() {
            "segment" => "(SELECT f.* FROM queen.segment s, queen.decode_segment(s.data) f)",
            _ => table,
        };
        let sql = format!("SELECT left(t::text, 600) FROM {rows} t WHERE t::text ~ '{MARKER}|{}' LIMIT 1", in_hex());
        places.extend(scene.session.rows(&sql).await.iter().map(|row| format!("table {name}: {row:?}")));
    }
    places
}

/// The cluster's folder has its data, WAL and log, the dump, the push buffer, and the workers' logs, spans and error reports.
async fn files_with_marker(scene: &Scene<'_>) -> Vec<String> {
    scene.cluster.pg_dump(&scene.database, &["--compress=0"]);
    scene.session.run("CHECKPOINT").await;
    let mut grep = Command::new("grep");
    // The handlers write the marker into `events` themselves.
    grep.args(["-rlaFs", "--exclude=events", "-e", MARKER, "-e", &in_hex(), "-e", IN_BASE64]);
    let found = grep.arg(scene.cluster.socket_dir()).env("LC_ALL", "C").output().unwrap().stdout;
    let with_line = |file: &str| {
        let text = std::fs::read_to_string(file).unwrap_or_default();
        format!("{file}: {:.600}", text.lines().find(|line| line.contains(MARKER)).unwrap_or_default())
    };
    String::from_utf8_lossy(&found).lines().map(with_line).collect()
}
