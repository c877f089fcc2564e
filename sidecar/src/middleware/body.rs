//! Reads the body of a request. Limits a request body's size and memory use, and how long the client may stall while
//! sending it.
//!
//! Memory is reserved as bytes arrive, so a client cannot exhaust it merely by announcing a large `Content-Length`.

use crate::error::Problem;
use crate::memory::{Budget, MemoryPermit, SMALL};
use axum::body::{Body, HttpBody};
use axum::http::StatusCode;
use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt, Limited};
use std::time::Duration;
use tokio::time::timeout;

/// Number of copies of a request body in memory: the raw bytes and the parsed request.
const COPIES: usize = 2;

pub async fn read_within(
    mut body: Body,
    max_bytes: usize,
    max_pause: Duration,
    budget: &Budget,
) -> Result<(Bytes, Option<MemoryPermit>), Problem> {
    let too_long =
        || Problem::new(StatusCode::PAYLOAD_TOO_LARGE, format!("the body has more than {max_bytes} bytes; send less"));
    if body.size_hint().lower() > max_bytes as u64 {
        return Err(too_long());
    }
    let (mut bytes, mut permit) = (BytesMut::new(), None);
    loop {
        let frame = timeout(max_pause, body.frame()).await.map_err(|_| {
            Problem::new(StatusCode::REQUEST_TIMEOUT, format!("no data for {} seconds", max_pause.as_secs()))
        })?;
        let Some(frame) = frame else { return Ok((bytes.freeze(), permit)) };
        let Ok(data) = frame.map_err(Problem::bad_body)?.into_data() else { continue };
        let length = bytes.len() + data.len();
        if length > max_bytes {
            return Err(too_long());
        }
        if length > SMALL && COPIES * length > permit.as_ref().map_or(0, MemoryPermit::bytes) {
            drop(permit.take());
            // Reserve memory in large steps, because a client may send each byte separately.
            permit = budget.try_reserve(COPIES * length.next_multiple_of(SMALL));
            if permit.is_none() {
                let refused = budget.count_refusal().into();
                drop(bytes);
                // Read the rest of the refused request's body before responding, because a client that is still sending
                // does not read the response.
                let mut rest = Limited::new(body, max_bytes - length);
                while let Ok(Some(Ok(_))) = timeout(max_pause, rest.frame()).await {}
                return Err(refused);
            }
        }
        bytes.extend_from_slice(&data);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hyper::body::Frame;
    use std::pin::Pin;
    use std::task::{Context, Poll};

    const MAX_BYTES: usize = 10 * SMALL;

    struct EndlessBody {
        sent: usize,
    }

    impl HttpBody for EndlessBody {
        type Data = Bytes;
        type Error = std::io::Error;

        fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<std::io::Result<Frame<Bytes>>>> {
            assert!(self.sent <= MAX_BYTES, "read beyond the limit");
            self.sent += SMALL;
            Poll::Ready(Some(Ok(Frame::data(vec![0; SMALL].into()))))
        }
    }

    #[tokio::test]
    async fn refused_body_is_read_only_up_to_the_size_limit() {
        let budget = Budget::new(1 << 20);
        let _permits: Vec<_> = std::iter::from_fn(|| budget.try_reserve(2 * SMALL)).collect();
        let body = Body::new(EndlessBody { sent: 0 });
        assert!(read_within(body, MAX_BYTES, Duration::from_secs(60), &budget).await.is_err());
        assert_eq!(budget.refused(), 1);
    }
}
