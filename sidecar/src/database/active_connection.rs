//! Keeps a connection with a running statement out of the pool.

use super::deadline::CANCEL_TIMEOUT;
use super::{Object, STATEMENT_TIMEOUT};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

/// A database connection that cancels its running statement when dropped. If an HTTP client disconnects, its database
/// connection counts as in use until its statement ends, so that clients cannot exceed the pool's limit by starting
/// requests and disconnecting.
pub struct ActiveConnection {
    pub connection: Option<Object>,
    browsing: Option<OwnedSemaphorePermit>,
}

impl ActiveConnection {
    pub fn new(connection: Object, browsing: Option<OwnedSemaphorePermit>) -> ActiveConnection {
        ActiveConnection { connection: Some(connection), browsing }
    }

    pub fn return_to_pool(mut self) {
        self.connection = None;
    }

    pub fn close(mut self) {
        drop(self.connection.take().map(Object::take));
    }
}

impl Drop for ActiveConnection {
    fn drop(&mut self) {
        let Some(connection) = self.connection.take() else { return };
        let browsing = self.browsing.take();
        let end = async move {
            connection.cancel().await;
            // Wait until the cancelled statement has ended: only then does PostgreSQL answer this empty query.
            let ended = connection.client.simple_query("");
            if connection.is_suspect() {
                _ = timeout(CANCEL_TIMEOUT, ended).await;
            } else {
                _ = connection.wait_at_most(STATEMENT_TIMEOUT, ended).await;
            }
            // Do not reuse a connection after cancelling its statement: a transaction may still be open, or the cancel
            // request could hit the next statement.
            drop(Object::take(connection));
            drop(browsing);
        };
        // During shutdown, there may be no Tokio runtime left to cancel the dropped connection's statement.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(end);
        }
    }
}
