//! Debian's nginx serves the API and the console under a prefix, with the configuration of the manual.

use crate::programs::{Folder, Server, adapt, block_of_the_manual, free_address};
use crate::sidecar;
use queen_tests::browser::require_chromium;
use queen_tests::sidecar::{Sidecar, Value, json};
use std::process::Command;

/// Starts nginx in front of a sidecar, and returns the URL of the prefix.
fn start_nginx(http: &Sidecar) -> (Server, String) {
    let (folder, address) = (Folder::new("nginx"), free_address(1));
    let location = adapt(block_of_the_manual("nginx"), "http://127.0.0.1:6632", http.url());
    let temporary =
        ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|kind| format!("{kind}_temp_path {kind};"));
    let configuration = format!(
        "daemon off; master_process off; pid pid; error_log stderr; events {{}}
         http {{ access_log off; {} server {{ listen {address}; {location} }} }}",
        temporary.concat()
    );
    let mut command = Command::new("/usr/sbin/nginx");
    command.arg("-p").arg(&folder.0).args(["-c", &folder.write("nginx.conf", configuration)]);
    (Server::start(&mut command, folder, address), format!("http://{address}/queen"))
}

#[tokio::test]
async fn nginx_serves_the_api_and_the_console_under_a_prefix() {
    require_chromium();
    let http = sidecar().await;
    let (_nginx, prefix) = start_nginx(&http);
    let client = http.client();
    // Larger than the 1 MiB that nginx accepts by default.
    let payload = "x".repeat(2 << 20);
    for (queue, encoded) in [("eu/orders", "eu%2Forders"), ("50% ü?+#//x", "50%25%20%C3%BC%3F%2B%23%2F%2Fx")] {
        let body = json!({"items": [{"queue": queue, "payload": payload}]}).to_string();
        let pushed = client.post(format!("{prefix}/api/v1/push")).body(body).send().await.unwrap();
        assert_eq!(pushed.status(), 201);
        let pop = format!("{prefix}/api/v1/pop/queue/{encoded}?subscriptionMode=all&consumerGroup={encoded}");
        let popped = client.get(pop).send().await.unwrap();
        assert_eq!(popped.status(), 200, "{queue}");
        let popped: Value = serde_json::from_str(&popped.text().await.unwrap()).unwrap();
        assert_eq!((&popped["queue"], &popped["consumerGroup"]), (&json!(queue), &json!(queue)));
    }
    let foreign = client.get(format!("{prefix}/health")).header("host", "foreign.example").send().await.unwrap();
    assert_eq!(foreign.status(), 403, "the sidecar must see the name that the browser has used");

    let output = Command::new("node")
        .args([concat!(env!("CARGO_MANIFEST_DIR"), "/console/under-prefix.mjs"), &prefix, "eu/orders"])
        .output()
        .expect("this test needs the program node: make test-prerequisites");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
