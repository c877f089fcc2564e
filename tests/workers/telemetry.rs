//! The contract for traces and error reports, with the SDKs of OpenTelemetry and Sentry.

use crate::Language;
use crate::scene::{QUEUE, Scene, job, task, with};
use serde_json::{Value, json};
use std::collections::BTreeSet;

fn lines(scene: &Scene<'_>, file: &str) -> Vec<Value> {
    let text = std::fs::read_to_string(scene.folder.join(file)).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

pub async fn spans_keep_the_contract(language: Language) {
    let scene = Scene::new(language).await;
    scene.push([task("leaks", &["leak", "defer", "leak"]), task("repeats", &["again", "done"])]).await;
    let mut worker = scene.worker(json!({"trace": true, "enqueue": ["stopped"], "attempts": 2, "grace": 0}));
    scene.event("start", "stopped").await;
    crate::process::wait_for("the other jobs", async || scene.all("done").len() == 2 && scene.unsettled().await == 1)
        .await;
    worker.stop().await;

    let spans = lines(&scene, "spans");
    assert_eq!(scene.dead_letters("error LIKE '%[REDACTED]%'").await, ["t"]);
    for span in &spans {
        assert!(!span.to_string().contains("hunter2secret"), "{span}");
        assert_eq!(span["is_error"], span["attributes"]["error.type"].is_string(), "{span}");
    }
    let of = async |operation: &str, id: &str| {
        let newest = format!(
            r#"SELECT message_id FROM queen.messages('{QUEUE}') WHERE payload #>> '{{payload,id}}' = '{id}' ORDER BY "offset" DESC LIMIT 1"#
        );
        let (id, name) = (scene.session.one(&newest).await, format!("{operation} {QUEUE}"));
        Vec::from_iter(
            spans.iter().filter(|span| span["name"] == name && span["attributes"]["messaging.message.id"] == id),
        )
    };
    assert_eq!(
        Vec::from_iter(of("process", "leaks").await.iter().map(|span| span["is_error"] == true)),
        [true, false, true]
    );
    for (id, continues) in [("stopped", true), ("repeats", false)] {
        let (&[created], &[processed]) = (&*of("create", id).await, &*of("process", id).await) else {
            panic!("{id}: {spans:?}")
        };
        assert_eq!((&processed["links"], &processed["is_error"]), (&json!([created["trace"]]), &json!(false)), "{id}");
        assert_eq!(processed["trace"] == created["trace"], continues, "{id}");
    }
}

pub async fn a_job_for_later_begins_a_new_trace(language: Language) {
    let scene = Scene::new(language).await;
    // Producers with the libraries of 0.8.0 have stored this header.
    let traceparent = format!("00-{}-{}-01", "a".repeat(32), "b".repeat(16));
    let headers = json!({"headers": {"traceparent": traceparent, "x-new-trace": "by-defaults"}});
    scene.push([with(task("repeats", &["again", "done"]), headers)]).await;
    let mut worker = scene.worker(json!({"trace": true}));
    crate::process::wait_for("both jobs", async || scene.all("done").len() == 2).await;
    worker.stop().await;
    let attempts = lines(&scene, "spans").into_iter().filter(|span| span["name"] == format!("process {QUEUE}"));
    let traces = BTreeSet::from_iter(attempts.map(|span| span["trace"].to_string()));
    assert!(traces.len() == 2 && traces.iter().all(|trace| !trace.contains(&"a".repeat(32))), "{traces:?}");
}

pub async fn a_job_for_later_begins_a_new_trace_also_if_no_worker_has_enqueued_it(language: Language) {
    let scene = Scene::new(language).await;
    let mut worker = scene.worker(json!({"trace": true, "enqueue_for_later": "later"}));
    scene.event("done", "later").await;
    worker.stop().await;
    let is_of_job = |span: &Value| span["attributes"]["messaging.message.id"].is_string();
    let spans = Vec::from_iter(lines(&scene, "spans").into_iter().filter(is_of_job));
    assert_eq!((spans.len(), BTreeSet::from_iter(spans.iter().map(|span| span["trace"].to_string())).len()), (2, 2));
}

pub async fn each_dead_letter_is_one_report_with_a_trace_of_its_own(language: Language) {
    let scene = Scene::new(language).await;
    scene.push([task("a", &["fail"]), job("thread", "b", &["fail"]), task("c", &["fail", "done"])]).await;
    assert!(scene.worker(json!({"sentry": true, "attempts": 3, "until_empty": true})).exit().await.success());
    let mut reports = lines(&scene, "reports");
    reports.sort_by_key(|report| report["tags"]["queen.job"].to_string());
    assert_eq!(reports.len(), 2, "{reports:?}");
    for (report, name) in reports.iter().zip(["task", "thread"]) {
        assert_eq!(report["fingerprint"], json!(["{{ default }}", name]));
        assert_eq!(
            (&report["tags"]["queen.queue"], &report["contexts"]["queen"]["attempt"]),
            (&json!(QUEUE), &json!(3))
        );
    }
    assert_ne!(reports[0]["contexts"]["trace"]["trace_id"], reports[1]["contexts"]["trace"]["trace_id"]);
}
