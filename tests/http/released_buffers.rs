//! The sidecar delivers the pushes that the sidecar of each release has left in its buffer.
//!
//! Each archive in `tests/releases/` is the folder of a released sidecar that was killed after it had buffered four
//! pushes to the queue `q`: payloads 1 and 2; payload 3 for another tenant; payload 4; and a message for the partition
//! `eu`. In `push-buffer`, push maintenance is still on. In `push-buffer-partly-sent`, it is off, and the first push has
//! reached the database.

use crate::maintenance::{pop_until, set_push_maintenance};
use crate::payloads_of;
use crate::tenancy::{TENANT_B, request_as};
use queen_tests::shared_cluster;
use queen_tests::sidecar::{Method, Sidecar, json};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

/// A database, and an unpacked buffer that is removed when this value is dropped.
struct Upgraded {
    folder: PathBuf,
    database: String,
}

impl Upgraded {
    fn unpack(release: &str, name: &str) -> Upgraded {
        let folder = std::env::temp_dir().join(format!("queen-http-{}-{release}-{name}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        let archive = queen_tests::releases::frozen(release, &format!("{name}.tar.gz"));
        assert!(Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(&folder).status().unwrap().success());
        let database = shared_cluster().fresh_database_blocking();
        // Without deduplication, a push that is sent twice arrives twice.
        shared_cluster()
            .psql(&database, r#"SELECT queen.configure('q', '{"dedupWindowSeconds": 0, "parallel": "none"}')"#);
        Upgraded { folder, database }
    }

    fn start(&self) -> Sidecar {
        // The login is a superuser, which may set the tenant.
        let cluster = shared_cluster();
        let url = format!(
            "host={} port={} user=postgres dbname={}",
            cluster.socket_dir().display(),
            cluster.port(),
            self.database
        );
        let environment = [
            ("DATABASE_URL", url.as_str()),
            ("FILE_BUFFER_DIR", self.folder.to_str().unwrap()),
            ("QUEEN_TENANCY_HEADER", "1"),
            ("QUEEN_KV_TRUSTED_PROXY", "1"),
        ];
        Sidecar::start_with(cluster, &self.database, &environment)
    }
}

impl Drop for Upgraded {
    fn drop(&mut self) {
        _ = std::fs::remove_dir_all(&self.folder);
    }
}

/// Waits until the buffer is empty, and checks that exactly its messages have arrived.
async fn assert_delivered(http: &Sidecar, numbers: &[i64]) {
    let began = Instant::now();
    while http.get("/api/v1/status/buffers").await.expect(200)["pending"] != 0 {
        assert!(began.elapsed() < Duration::from_secs(30), "{}", http.log());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(http.get("/api/v1/status/buffers").await.expect(200)["failed"], 0);
    let eu = http.pop("q/partition/eu", "autoAck=true").await;
    assert_eq!(payloads_of(&eu), [&json!({"text": "größe \"🐝\""})]);
    assert_eq!(eu[0]["transactionId"], "order-5");
    let other = request_as(http, TENANT_B, Method::GET, "/api/v1/pop/queue/q", None).await.expect(200);
    assert_eq!(payloads_of(other["messages"].as_array().unwrap()), [3]);
    assert_eq!(pop_until(http, numbers.len()).await, numbers);
    assert!(http.pop("q", "").await.is_empty());
}

#[tokio::test]
async fn buffer_of_each_release_is_delivered_once_and_before_new_pushes() {
    for release in queen_tests::releases::older() {
        let upgraded = Upgraded::unpack(release, "push-buffer");
        let http = upgraded.start();
        assert_eq!(http.push("q", &[json!(6)]).await[0]["status"], "buffered", "{release}");
        // Dropping kills the sidecar.
        drop(http);
        let http = upgraded.start();
        assert_eq!(http.get("/api/v1/status/buffers").await.expect(200)["pending"], 6, "{release}");
        set_push_maintenance(&http, false).await;
        assert_delivered(&http, &[1, 2, 4, 6]).await;
    }
}

#[tokio::test]
async fn pushes_that_a_release_has_sent_are_not_sent_again() {
    for release in ["0.0.1", "0.1.0"] {
        let upgraded = Upgraded::unpack(release, "push-buffer-partly-sent");
        assert_delivered(&upgraded.start(), &[4]).await;
    }
}
