//! Starts the sidecar, queen's HTTP server, as a process of its own, as users run it.
//!
//! The sidecar connects to PostgreSQL as a login that is only a member of `queen_sidecar`, and listens on a free port.
//! The tests do not build the program: they run `QUEEN_PROGRAM`, or `target/debug/queen`.

use crate::{Cluster, contract};
use futures_util::future::BoxFuture;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock, mpsc};
use std::time::{Duration, Instant};

pub use reqwest::Method;
pub use serde_json::{Value, json};

/// A running sidecar. Dropping it kills the process.
pub struct Sidecar {
    url: String,
    process: Child,
    log: Arc<Mutex<String>>,
    folder: PathBuf,
    client: reqwest::Client,
    cluster: &'static Cluster,
    database: String,
}

/// An HTTP response, read to its end.
#[derive(Debug)]
pub struct Response {
    /// HTTP status.
    pub status: u16,
    /// Header fields.
    pub headers: reqwest::header::HeaderMap,
    /// The body.
    pub text: String,
}

impl Response {
    /// Returns the body as JSON. Panics if it is not JSON.
    #[track_caller]
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.text).unwrap_or_else(|e| panic!("{} is not JSON: {e}: {:?}", self.status, self.text))
    }

    /// Returns the body as JSON. Panics if the response has another status. An empty body is `null`.
    #[track_caller]
    pub fn expect(&self, status: u16) -> Value {
        assert_eq!(self.status, status, "{}", self.text);
        if self.text.is_empty() { Value::Null } else { self.json() }
    }
}

static LOGINS: AtomicU32 = AtomicU32::new(0);

impl Sidecar {
    /// Starts a sidecar for this database.
    pub fn start(cluster: &'static Cluster, database: &str) -> Sidecar {
        Self::start_with(cluster, database, &[])
    }

    /// As [`Self::start`], with these environment variables.
    pub fn start_with(cluster: &'static Cluster, database: &str, environment: &[(&str, &str)]) -> Sidecar {
        let login = format!("sidecar_{}", LOGINS.fetch_add(1, Relaxed));
        cluster.create_login(&login, &["queen_sidecar"]);
        let database_url =
            format!("host={} port={} user={login} dbname={database}", cluster.socket_dir().display(), cluster.port());
        let folder = std::env::temp_dir().join(format!("queen-http-{}-{login}", std::process::id()));
        std::fs::create_dir_all(&folder).expect("create a folder for the push buffer");
        remove_at_exit(&folder);
        let mut command = Command::new(program());
        command
            .arg("serve")
            .env_clear()
            .env("DATABASE_URL", database_url)
            .env("QUEEN_BIND_ADDR", "127.0.0.1")
            .env("PORT", "0")
            .env("QUEEN_POOL_SIZE", "8")
            .env("FILE_BUFFER_DIR", &folder)
            .envs(environment.iter().copied())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped());
        // SAFETY: prctl is async-signal-safe.
        unsafe {
            command.pre_exec(|| {
                libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
                Ok(())
            });
        }
        let mut process = spawn(command);
        let log = Arc::new(Mutex::new(String::new()));
        let url = wait_until_listening(&mut process, &log);
        // The client keeps no idle connections. They would belong to the runtime of one test, but tests share the
        // client.
        let client = reqwest::Client::builder().no_proxy().pool_max_idle_per_host(0).build().expect("an HTTP client");
        Sidecar { url, process, log, folder, client, cluster, database: database.to_owned() }
    }

    /// `http://127.0.0.1:port`
    pub fn url(&self) -> &str {
        &self.url
    }

    /// The process id.
    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Returns the sidecar's log.
    pub fn log(&self) -> String {
        self.log.lock().unwrap_or_else(|e| e.into_inner()).clone()
    }

    /// Connects to the sidecar's database as superuser.
    pub async fn sql(&self) -> crate::Client {
        self.cluster.client(&self.database).await
    }

    /// The HTTP client, for requests that the other methods cannot send.
    pub fn client(&self) -> &reqwest::Client {
        &self.client
    }

    /// Prepares a request to the sidecar.
    pub fn request(&self, method: Method, path: &str) -> reqwest::RequestBuilder {
        self.client.request(method, format!("{}{path}", self.url))
    }

    /// Sends a request. Panics if no response arrives, or if it differs from the OpenAPI document.
    pub async fn send(&self, request: reqwest::RequestBuilder) -> Response {
        self.try_send(request).await.unwrap_or_else(|e| panic!("{e:?}\n{}", self.log()))
    }

    /// As [`Self::send`], for tests in which the sidecar may be down.
    pub fn try_send(&self, request: reqwest::RequestBuilder) -> BoxFuture<'_, Result<Response, reqwest::Error>> {
        Box::pin(async move {
            let (client, request) = request.build_split();
            let request = request?;
            log_request(&request);
            let method = request.method().clone();
            let response = client.execute(request).await?;
            // After a redirect, this is the address that answered.
            let url = response.url().clone();
            let (status, headers) = (response.status().as_u16(), response.headers().clone());
            let response = Response { status, headers, text: response.text().await? };
            // A proxy in front of the sidecar has its own paths and errors.
            if url.origin().ascii_serialization() == self.url
                && let Err(difference) = contract::check(&method, url.path(), &response)
            {
                let (path, text) = (url.path(), &response.text);
                panic!("{method} {path:.200} answered {status}, against sidecar/openapi/: {difference}\n{text:.2000}");
            }
            Ok(response)
        })
    }

    /// Sends a GET request.
    pub async fn get(&self, path: &str) -> Response {
        self.send(self.request(Method::GET, path)).await
    }

    /// Sends a DELETE request.
    pub async fn delete(&self, path: &str) -> Response {
        self.send(self.request(Method::DELETE, path)).await
    }

    /// Sends a POST request with a JSON body.
    pub async fn post(&self, path: &str, body: &Value) -> Response {
        self.post_text(path, &body.to_string()).await
    }

    /// Sends a POST request with this text as its body.
    pub async fn post_text(&self, path: &str, body: &str) -> Response {
        self.send(self.request(Method::POST, path).body(body.to_owned())).await
    }

    /// Pushes one message per payload, and returns the response.
    pub async fn push(&self, queue: &str, payloads: &[Value]) -> Value {
        let items: Vec<Value> = payloads.iter().map(|p| json!({ "queue": queue, "payload": p })).collect();
        self.post("/api/v1/push", &json!({ "items": items })).await.expect(201)
    }

    /// Pops with these query parameters. Returns an empty list if no message is available.
    pub async fn pop(&self, queue: &str, params: &str) -> Vec<Value> {
        let response = self.get(&format!("/api/v1/pop/queue/{queue}?{params}")).await;
        match response.status {
            204 => Vec::new(),
            _ => response.expect(200)["messages"].as_array().cloned().unwrap_or_default(),
        }
    }

    /// Acknowledges a popped message.
    pub async fn ack(&self, message: &Value, status: &str) -> Value {
        let body = json!({
            "transactionId": message["transactionId"], "partitionId": message["partitionId"], "status": status,
            "leaseId": message["leaseId"], "consumerGroup": message["consumerGroup"],
            "error": if status == "completed" { Value::Null } else { json!(format!("said {status}")) },
        });
        self.post("/api/v1/ack", &body).await.expect(200)[0].clone()
    }

    /// Acknowledges several messages of one group in one request.
    pub async fn ack_all(&self, items: &[(&Value, &str)]) -> Vec<Value> {
        let list: Vec<Value> = items
            .iter()
            .map(|(message, status)| {
                json!({
                    "transactionId": message["transactionId"], "partitionId": message["partitionId"],
                    "leaseId": message["leaseId"], "status": status, "error": format!("said {status}"),
                })
            })
            .collect();
        let group = items.first().map_or(Value::Null, |(message, _)| message["consumerGroup"].clone());
        let body = json!({ "consumerGroup": group, "acknowledgments": list });
        let results = self.post("/api/v1/ack/batch", &body).await.expect(200);
        results.as_array().cloned().unwrap_or_default()
    }

    /// Sets options of a queue, and returns all options that now apply.
    pub async fn configure(&self, queue: &str, options: &Value) -> Value {
        let body = json!({ "queue": queue, "options": options });
        self.post("/api/v1/configure", &body).await.expect(200)["options"].clone()
    }

    /// Changes a lease so that it has already expired.
    pub async fn expire_lease(&self, lease: &Value) {
        let past = "WITH l AS (UPDATE queen.cursor SET expires_at = now() - interval '1 ms' \
                    WHERE lease_id = $1::text::uuid RETURNING gid, pid) \
                    UPDATE queen.ready r SET due_at = least(due_at, now() - interval '1 ms') \
                    FROM l WHERE (r.gid, r.pid) = (l.gid, l.pid)";
        let rows = self.sql().await.execute(past, &[&lease.as_str()]).await.expect("expire the lease");
        assert!(rows > 0, "lease {lease} does not exist");
    }

    /// Sends a signal to the process.
    pub fn signal(&self, signal: i32) {
        // SAFETY: the process is a child that has not been waited for, so the id still belongs to it.
        unsafe { libc::kill(self.process.id() as i32, signal) };
    }

    /// Waits until the process has exited. Returns `None` if it still runs after `timeout`.
    pub fn wait_for_exit(&mut self, timeout: Duration) -> Option<ExitStatus> {
        let deadline = Instant::now() + timeout;
        loop {
            match self.process.try_wait() {
                Ok(Some(status)) => return Some(status),
                _ if Instant::now() > deadline => return None,
                _ => std::thread::sleep(Duration::from_millis(10)),
            }
        }
    }
}

impl Drop for Sidecar {
    fn drop(&mut self) {
        _ = self.process.kill();
        _ = self.process.wait();
        _ = std::fs::remove_dir_all(&self.folder);
        if std::thread::panicking() {
            let log = self.log();
            let from = log.lines().count().saturating_sub(30);
            let tail: Vec<&str> = log.lines().skip(from).collect();
            eprintln!("--- end of the sidecar's log\n{}", tail.join("\n"));
        }
    }
}

/// Appends a request to the file `QUEEN_TEST_REQUEST_LOG`, from which `upgrade/record-http.sh` takes it.
fn log_request(request: &reqwest::Request) {
    const MAX_BYTES: usize = 4096;
    let Some(file) = std::env::var_os("QUEEN_TEST_REQUEST_LOG") else { return };
    let (url, body) = (request.url(), request.body().and_then(reqwest::Body::as_bytes).unwrap_or_default());
    if url.as_str().len() + body.len() > MAX_BYTES {
        return;
    }
    let Ok(body) = std::str::from_utf8(body) else { return };
    let line = format!("{}\n", json!([request.method().as_str(), url.path(), url.query().unwrap_or_default(), body]));
    let file = std::fs::OpenOptions::new().create(true).append(true).open(file);
    file.and_then(|mut file| file.write_all(line.as_bytes())).expect("append to QUEEN_TEST_REQUEST_LOG");
}

/// Removes the folder when this process exits, because a sidecar that tests share is never dropped.
fn remove_at_exit(folder: &std::path::Path) {
    static ONCE: std::sync::Once = std::sync::Once::new();
    FOLDERS.lock().unwrap_or_else(|e| e.into_inner()).push(folder.to_owned());
    ONCE.call_once(|| {
        // SAFETY: `remove_folders` touches nothing but a static.
        let failed = unsafe { libc::atexit(remove_folders) };
        assert_eq!(failed, 0, "atexit");
    });
}

static FOLDERS: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

extern "C" fn remove_folders() {
    for folder in FOLDERS.lock().unwrap_or_else(|e| e.into_inner()).iter() {
        _ = std::fs::remove_dir_all(folder);
    }
}

/// Returns the path of the program under test.
pub fn program() -> PathBuf {
    match std::env::var_os("QUEEN_PROGRAM") {
        Some(program) => program.into(),
        None => {
            let target = std::env::var_os("CARGO_TARGET_DIR")
                .map_or_else(|| PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../target"), PathBuf::from);
            target.join("debug/queen")
        }
    }
}

/// Starts a process from a thread that lives as long as this process. `PR_SET_PDEATHSIG` kills a child when the thread
/// that started it ends, and the thread of a test ends early.
pub(crate) fn spawn(command: Command) -> Child {
    type StartRequest = (Command, mpsc::Sender<std::io::Result<Child>>);
    static STARTER: OnceLock<Mutex<mpsc::Sender<StartRequest>>> = OnceLock::new();
    let starter = STARTER.get_or_init(|| {
        let (sender, requests) = mpsc::channel::<StartRequest>();
        std::thread::spawn(move || {
            for (mut command, reply) in requests {
                _ = reply.send(command.spawn());
            }
        });
        Mutex::new(sender)
    });
    let (reply, child) = mpsc::channel();
    starter.lock().unwrap_or_else(|e| e.into_inner()).send((command, reply)).expect("the starter thread runs");
    child
        .recv()
        .expect("the starter thread runs")
        .unwrap_or_else(|e| panic!("cannot start {}: {e}", program().display()))
}

/// Reads the log in the background, and returns the sidecar's address as soon as the log contains it.
fn wait_until_listening(process: &mut Child, log: &Arc<Mutex<String>>) -> String {
    let lines = BufReader::new(process.stderr.take().expect("piped")).lines();
    let (sender, address) = mpsc::channel();
    let collected = log.clone();
    std::thread::spawn(move || {
        for line in lines.map_while(Result::ok) {
            let parsed: Value = serde_json::from_str(&line).unwrap_or_default();
            if parsed["message"] == "listening" {
                _ = sender.send(parsed["address"].as_str().unwrap_or_default().to_owned());
            }
            let mut log = collected.lock().unwrap_or_else(|e| e.into_inner());
            log.push_str(&line);
            log.push('\n');
        }
    });
    match address.recv_timeout(Duration::from_secs(30)) {
        Ok(address) => format!("http://{address}"),
        Err(_) => panic!("the sidecar does not listen:\n{}", log.lock().unwrap_or_else(|e| e.into_inner())),
    }
}
