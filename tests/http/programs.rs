//! Runs servers of other makers, such as nginx, for the length of a test.

pub use queen_tests::temporary::Folder;
use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Returns a free port on a loopback address that belongs to this process and to `number`, so that nobody takes the port
/// before the server does.
pub fn free_address(number: u8) -> SocketAddr {
    let [.., high, low] = std::process::id().to_be_bytes();
    // A child that another test is starting keeps this socket for a moment. If it listened, it would pass for the server.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind((Ipv4Addr::new(127, 100 + number, high, low), 0).into()).unwrap();
    socket.local_addr().unwrap()
}

/// A server of one process. Dropping it kills the process.
pub struct Server {
    process: Child,
    folder: Folder,
}

impl Server {
    /// Starts the server in `folder`, and waits until it listens on `address`.
    pub fn start(command: &mut Command, folder: Folder, address: SocketAddr) -> Server {
        let log = File::create(folder.0.join("log")).unwrap();
        command.current_dir(&folder.0).env_clear().stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        // SAFETY: prctl is async-signal-safe.
        unsafe {
            command.pre_exec(|| {
                libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
                Ok(())
            });
        }
        let process = command.spawn().unwrap_or_else(|e| panic!("{command:?}: {e}; run `make test-prerequisites`"));
        let (mut server, began) = (Server { process, folder }, Instant::now());
        while TcpStream::connect(address).is_err() {
            assert!(server.process.try_wait().unwrap().is_none(), "{command:?} has ended");
            assert!(began.elapsed() < Duration::from_secs(120), "{command:?} does not listen");
            std::thread::sleep(Duration::from_millis(20));
        }
        server
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        _ = self.process.kill();
        _ = self.process.wait();
        if std::thread::panicking() {
            eprintln!(
                "--- the server's log\n{}",
                std::fs::read_to_string(self.folder.0.join("log")).unwrap_or_default()
            );
        }
    }
}

/// Returns the first code block in this language of the guide Operate.
pub fn block_of_the_manual(language: &str) -> &'static str {
    let (_, rest) = include_str!("../../docs/guides/operate.md").split_once(&format!("```{language}\n")).unwrap();
    rest.split_once("```").unwrap().0
}

/// Replaces a part of an example, which must have it.
pub fn adapt(example: &str, part: &str, replacement: &str) -> String {
    assert!(example.contains(part), "{part} is missing in:\n{example}");
    example.replace(part, replacement)
}
