//! Reads the process id and the key that the server has announced at the login.
//!
//! tokio-postgres reveals them only in a cancel request, so one is written into memory.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::io;
use std::pin::Pin;
use std::sync::mpsc::{Sender, channel};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::Client;
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};

const CANCEL_REQUEST_CODE: [u8; 4] = 80_877_102_u32.to_be_bytes();

/// Returns what libpq's `PQbackendPID` does. A pooler invents this number, so it equals `pg_backend_pid()` only if the
/// client has its session to itself.
pub async fn announced_process_id(client: &Client) -> Option<i32> {
    // The message begins with its length and its code.
    CancelRequest::of(client).await?.message.get(8..)?.first_chunk().copied().map(i32::from_be_bytes)
}

pub struct CancelRequest {
    /// Empty if the connection does not ask for TLS, or begins it directly.
    pub tls_request: Vec<u8>,
    pub message: Vec<u8>,
}

impl CancelRequest {
    pub async fn of(client: &Client) -> Option<CancelRequest> {
        let (sender, written) = channel();
        client.cancel_token().cancel_query_raw(Recorder(sender), NoHandshake).await.ok()?;
        let mut bytes: Vec<u8> = written.try_iter().flatten().collect();
        let code_at = bytes.windows(4).position(|word| word == CANCEL_REQUEST_CODE)?;
        let message = bytes.split_off(code_at.checked_sub(4)?);
        Some(CancelRequest { tls_request: bytes, message })
    }
}

/// Agrees to TLS, and hands on what is written.
struct Recorder(Sender<Vec<u8>>);

impl AsyncRead for Recorder {
    fn poll_read(self: Pin<&mut Self>, _: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(io::Read::read(&mut &b"S"[..], buffer.initialize_unfilled()).map(|bytes| buffer.advance(bytes)))
    }
}

impl AsyncWrite for Recorder {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        _ = self.0.send(bytes.to_vec());
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl TlsStream for Recorder {
    fn channel_binding(&self) -> ChannelBinding {
        ChannelBinding::none()
    }
}

struct NoHandshake;

impl TlsConnect<Recorder> for NoHandshake {
    type Stream = Recorder;
    type Error = Infallible;
    type Future = Ready<Result<Recorder, Infallible>>;

    fn connect(self, stream: Recorder) -> Self::Future {
        ready(Ok(stream))
    }
}
