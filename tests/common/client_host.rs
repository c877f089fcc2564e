//! Stands for the machine of a client, which can vanish: the server then gets no answer, not even to its keepalives.
//!
//! It relays TCP on loopback. A [`Relay`](crate::relay::Relay) is different: the kernel answers for its silent connections.

use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

/// Returns a loopback address for `listen_addresses`. All clusters have the same port, so each needs its own.
pub fn unused_address() -> String {
    static NEXT: AtomicU8 = AtomicU8::new(1);
    let [.., high, low] = std::process::id().to_be_bytes();
    Ipv4Addr::new(127, high.max(1), low, NEXT.fetch_add(1, Relaxed)).to_string()
}

/// Clients connect to `port` of 127.0.0.1. Dropping it closes the port and the connections.
pub struct ClientHost {
    pub port: u16,
    vanishing: watch::Sender<()>,
    listening: JoinHandle<()>,
}

impl ClientHost {
    /// `address` and `port` are those of PostgreSQL or PgBouncer.
    pub async fn start(address: &str, port: &str) -> Self {
        let server: SocketAddr = format!("{address}:{port}").parse().expect("an address with a port");
        assert!(server.ip().is_loopback());
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("an address").port();
        let vanishing = watch::Sender::new(());
        Self { port, listening: tokio::spawn(listen(listener, server, vanishing.clone())), vanishing }
    }

    /// Drops all further packets of the open connections, at both ends. New connections work, as from another machine.
    pub async fn vanish(&self) {
        self.vanishing.send_replace(());
        // A client that reconnects at once has a new receiver, so this wait needs an end.
        _ = tokio::time::timeout(std::time::Duration::from_secs(1), self.vanishing.closed()).await;
    }
}

impl Drop for ClientHost {
    fn drop(&mut self) {
        self.listening.abort();
    }
}

async fn listen(listener: TcpListener, server: SocketAddr, vanishing: watch::Sender<()>) {
    let mut connections = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        connections.spawn(pass_bytes(client, server, vanishing.subscribe()));
    }
}

async fn pass_bytes(mut client: TcpStream, server: SocketAddr, mut vanishing: watch::Receiver<()>) {
    let Ok(mut server) = TcpStream::connect(server).await else { return };
    _ = client.set_nodelay(true).and(server.set_nodelay(true));
    tokio::select! {
        biased;
        _ = vanishing.changed() => {}
        _ = tokio::io::copy_bidirectional(&mut client, &mut server) => return,
    }
    drop_incoming_packets(&client);
    drop_incoming_packets(&server);
    drop(vanishing);
    std::future::pending().await
}

#[allow(unsafe_code)]
fn drop_incoming_packets(socket: &TcpStream) {
    let mut accept_nothing = libc::sock_filter { code: (libc::BPF_RET | libc::BPF_K) as u16, jt: 0, jf: 0, k: 0 };
    let program = libc::sock_fprog { len: 1, filter: &raw mut accept_nothing };
    let size = size_of_val(&program) as libc::socklen_t;
    // SAFETY: the socket is open, and the kernel copies the program during the call.
    let result = unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            libc::SOL_SOCKET,
            libc::SO_ATTACH_FILTER,
            (&raw const program).cast(),
            size,
        )
    };
    assert_eq!(result, 0, "cannot attach a filter: {}", std::io::Error::last_os_error());
}
