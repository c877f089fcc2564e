//! Detects that a client has disconnected, even if its socket still has unread bytes.
//!
//! hyper can miss a disconnect while it handles a request, because it does not read the socket to its end. The kernel
//! reports the end of a connection even if bytes are unread (`EPOLLRDHUP`, `EPOLLHUP`).
//!
//! A client that has closed only its sending side of the connection also counts as disconnected.

use std::io::{self, ErrorKind};
use std::pin::{Pin, pin};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker, ready};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedReadHalf;

/// The Tokio readiness event that the sidecar uses to detect a closed socket.
const DISCONNECTED: Interest = Interest::PRIORITY;

/// The reading half of a socket, shared so that [`Client`] can watch for a disconnect while hyper reads.
struct SharedReader(Arc<OwnedReadHalf>);

/// Tells whether the client of a connection has disconnected, without keeping the connection open. `Client::default()`
/// stands for a client that never disconnects.
#[derive(Clone, Default, Debug)]
pub struct Client(Option<Weak<OwnedReadHalf>>);

/// Returns the socket that hyper reads and writes, and a watcher for the client's disconnect.
pub fn watch(stream: TcpStream) -> (impl AsyncRead + AsyncWrite, Client) {
    let (reader, writer) = stream.into_split();
    let reader = Arc::new(reader);
    let client = Client(Some(Arc::downgrade(&reader)));
    (tokio::io::join(SharedReader(reader), writer), client)
}

impl Client {
    pub fn has_disconnected(&self) -> bool {
        pin!(self.disconnected()).poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    /// Waits until the client disconnects. The returned future keeps the connection open, so the caller must drop it
    /// when the request ends.
    pub async fn disconnected(&self) {
        match self.0.as_ref().map(Weak::upgrade) {
            Some(Some(stream)) => _ = stream.ready(DISCONNECTED).await,
            Some(None) => {}
            None => std::future::pending().await,
        }
    }
}

impl AsyncRead for SharedReader {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        loop {
            ready!((*self.0).as_ref().poll_read_ready(cx))?;
            match self.0.try_read_buf(buf) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                read => return Poll::Ready(read.map(|_| ())),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::net::Shutdown;
    use std::time::Duration;
    use tokio::net::TcpListener;

    async fn connected() -> ((impl AsyncRead, Client), std::net::TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        (watch(listener.accept().await.unwrap().0), client)
    }

    #[tokio::test]
    async fn detects_disconnect_with_unread_bytes() {
        for how in ["closed", "half closed", "reset"] {
            for unread in ["", "GET / HT"] {
                let ((_socket, client), mut stream) = connected().await;
                stream.write_all(unread.as_bytes()).unwrap();
                let disconnected = tokio::time::timeout(Duration::from_millis(50), client.disconnected()).await;
                assert!(disconnected.is_err() && !client.has_disconnected(), "still connected: {how}, {unread:?}");
                if how == "reset" {
                    socket2::SockRef::from(&stream).set_linger(Some(Duration::ZERO)).unwrap();
                }
                if how == "half closed" {
                    stream.shutdown(Shutdown::Write).unwrap();
                } else {
                    drop(stream);
                }
                let disconnected = tokio::time::timeout(Duration::from_secs(10), client.disconnected()).await;
                assert!(disconnected.is_ok() && client.has_disconnected(), "{how}, {unread:?}");
            }
        }
    }

    #[tokio::test]
    async fn a_client_does_not_keep_its_connection_open() {
        let ((socket, client), _stream) = connected().await;
        assert!(!client.has_disconnected());
        drop(socket);
        assert!(client.has_disconnected());
    }
}
