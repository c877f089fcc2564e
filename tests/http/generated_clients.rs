//! Generates clients from the sidecar's OpenAPI document with the guide's commands, and runs the programs in `generated/`.

use crate::programs::Folder;
use crate::sidecar;
use queen_tests::sidecar::{Sidecar, Value, json};
use std::process::Command;

const GUIDE: &str = include_str!("../../docs/guides/http.md");
const PROGRAMS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/http/generated");
const GENERATORS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/generators/bin");
/// Debian's libraries for Go are not modules.
const WITH_GO: &str = "export GO111MODULE=off GOPATH=$PWD:/usr/share/gocode; mkdir -p src/shop; cd src/shop";

fn block_with(part: &str) -> &'static str {
    let block = GUIDE.split("```").skip(1).step_by(2).find(|block| block.contains(part)).expect("a block of the guide");
    block.split_once('\n').unwrap().1
}

fn operations(document: &Value) -> impl Iterator<Item = (&String, &String, &Value)> {
    let paths = document["paths"].as_object().unwrap().iter();
    paths.flat_map(|(path, methods)| methods.as_object().unwrap().iter().map(move |(method, one)| (path, method, one)))
}

/// Returns the operations that show something as JSON, and need at most a queue: `listQueues getQueue:orders …`.
fn reads(document: &Value) -> Vec<String> {
    let mut reads = Vec::new();
    for (path, method, operation) in operations(document) {
        let parameters = operation["parameters"].as_array().into_iter().flatten();
        let parameters =
            parameters.map(|one| one["$ref"].as_str().map_or(one, |to| document.pointer(&to[1..]).unwrap()));
        let required: Vec<&Value> = parameters.filter(|one| one["required"] == true).collect();
        let is_json = operation["responses"]["200"]["content"]["application/json"].is_object();
        if method == "get" && is_json && path.starts_with("/api/") && operation["tags"][0] != "messages" {
            let id = operation["operationId"].as_str().unwrap();
            match required[..] {
                [] => reads.push(id.to_owned()),
                [one] if one["name"] == "queue" && one["in"] == "path" => reads.push(format!("{id}:orders")),
                _ => {}
            }
        }
    }
    assert!(reads.len() > 30, "{reads:?}");
    reads
}

/// Runs a script in a folder that has the programs.
async fn run(http: &Sidecar, folder: &Folder, script: &str) {
    let document = http.get("/openapi.json").await.expect(200);
    let script = format!("PATH={GENERATORS}:{PROGRAMS}/node_modules/.bin:$PATH PROGRAMS={PROGRAMS}\n{script}");
    let mut command = Command::new("sh");
    command.args(["-euc", &script]).current_dir(&folder.0).envs([("QUEEN_URL", http.url()), ("no_proxy", "*")]);
    command.env("OPERATIONS", operations(&document).count().to_string()).env("READS", reads(&document).join(" "));
    let output = tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap();
    let printed = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{script}\n{printed}");
}

/// The script must set `leaseTime`, and push, fail, replay and complete one message.
async fn assert_tour(folder: &Folder, script: &str) -> Sidecar {
    let http = crate::recommended_sidecar().await;
    let unusual =
        json!({"retryLimit": 7, "maxDeliveries": 9, "concurrency": 5, "dedupWindowSeconds": 5, "owner": "shop"});
    http.configure("orders", &unusual).await;
    let options = async || http.get("/api/v1/resources/queues/orders").await.expect(200)["options"].take();
    let mut expected = options().await;
    assert_ne!(expected["leaseTime"], 120);
    expected["leaseTime"] = json!(120);

    run(&http, folder, script).await;

    assert_eq!(options().await, expected);
    let state = "SELECT concat_ws(' ', (SELECT string_agg(partition, ' ') FROM queen.messages('orders')),
                     (SELECT count(*) FROM queen.dlq('orders')), (SELECT sum(pending + processing) FROM queen.consumer_groups))";
    let state: String = http.sql().await.query_one(state, &[]).await.unwrap().get(0);
    assert_eq!(state, "ada ada 0 0", "the message and its replay are stored, and none is dead or unsettled");
    http
}

#[tokio::test]
async fn a_client_from_openapi_python_client_works() {
    let generate = block_with("openapi-python-client generate");
    assert_tour(&Folder::new("python"), &format!("{generate}PYTHONPATH=. python $PROGRAMS/tour.py")).await;
}

#[tokio::test]
async fn a_client_from_openapi_typescript_works() {
    let generate = block_with("npx openapi-typescript");
    let script = format!(
        "cp $PROGRAMS/package.json $PROGRAMS/tour.ts .; ln -s $PROGRAMS/node_modules .
         {generate}
         tsc --strict --module nodenext --target es2022 tour.ts
         node tour.js"
    );
    assert_tour(&Folder::new("typescript"), &script).await;
}

#[tokio::test]
async fn a_client_from_openapi_generator_works_and_runs_the_program_of_the_guide() {
    let (folder, generate) = (Folder::new("go"), block_with("openapi-generator-cli generate"));
    let script = format!(
        "{WITH_GO}
         {{ {generate} }} >log
         gofmt $PROGRAMS/tour.go | diff $PROGRAMS/tour.go -
         go vet $PROGRAMS/tour.go
         go run $PROGRAMS/tour.go"
    );
    let http = assert_tour(&folder, &script).await;

    http.configure("receipts", &json!({"retryLimit": 0})).await;
    http.push("receipts", &[json!("no object"), json!({"order": 1})]).await;
    let program = folder.write("main.go", block_with("package main"));
    let is_done =
        "curl -sS $QUEEN_URL/api/v1/resources/queues/receipts/depth?group=mailer | grep -Eq '\"pending\" ?: ?0'";
    let script = format!(
        "{WITH_GO}
         go vet {program}
         go build -o receipts {program}
         timeout 120 ./receipts >output &
         until grep -q order:42 output && grep -q order:1 output && {is_done}; do kill -0 $!; sleep 0.1; done
         kill $!"
    );
    run(&http, &folder, &script).await;
    let dead = http.get("/api/v1/dlq?queue=receipts").await.expect(200);
    assert_eq!(
        (&dead["total"], &dead["messages"][0]["errorMessage"]),
        (&json!(1), &json!("the payload is not an order"))
    );
}

#[tokio::test]
async fn null_stands_for_an_optional_body_except_in_a_seek() {
    let http = sidecar().await;
    let document: Value = serde_json::from_str(queen_openapi::DOCUMENT).unwrap();
    let has_optional_body =
        |operation: &Value| operation.get("requestBody").is_some_and(|body| body["required"] != true);
    for (path, _, operation) in operations(&document).filter(|(.., operation)| has_optional_body(operation)) {
        let unknown = |part| if part == "{queue}" { "q" } else { "01a22c35-5112-77ec-917b-3267668e8d6b" };
        let path: Vec<&str> =
            path.split('/').map(|part| if part.starts_with('{') { unknown(part) } else { part }).collect();
        let (path, id) = (path.join("/"), &operation["operationId"]);
        let without = http.post_text(&path, "").await.status;
        assert_ne!(without, 400, "{id}");
        // Without a body, this seek skips all messages.
        let expected = if id == "seekPartition" { 400 } else { without };
        assert_eq!(http.post_text(&path, "null\n").await.status, expected, "{id}");
    }
}

#[test]
fn each_number_has_64_bits() {
    fn check(value: &Value) {
        for (name, format) in [("integer", "int64"), ("number", "double")] {
            if value["type"] == name || value["type"] == json!([name, "null"]) {
                assert_eq!(value["format"], format, "{value}");
            }
        }
        value.as_array().into_iter().flatten().for_each(check);
        value.as_object().into_iter().flat_map(|members| members.values()).for_each(check);
    }
    check(&serde_json::from_str(queen_openapi::DOCUMENT).unwrap());
}
