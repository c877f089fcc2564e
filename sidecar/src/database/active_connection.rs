//! Keeps a connection with a running statement out of the pool.

use super::deadline::CANCEL_TIMEOUT;
use super::{Database, Object, STATEMENT_TIMEOUT};
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

/// A router cannot cancel a call to a silent shard, so its connection is given up after this time. That is no miss.
const ROUTER_CANCEL_TIMEOUT: Duration = Duration::from_secs(2);

/// A database connection that cancels its running statement when dropped. If an HTTP client disconnects, its database
/// connection counts as in use until its statement ends, so that clients cannot exceed the pool's limit by starting
/// requests and disconnecting.
pub struct ActiveConnection {
    pub connection: Option<Object>,
    browsing: Option<OwnedSemaphorePermit>,
    is_router: bool,
}

impl ActiveConnection {
    pub fn new(database: &Database, connection: Object, browsing: Option<OwnedSemaphorePermit>) -> ActiveConnection {
        ActiveConnection { connection: Some(connection), browsing, is_router: database.shards.exist() }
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
        let is_router = self.is_router;
        let end = async move {
            connection.cancel().await;
            // Wait until the cancelled statement has ended: only then does PostgreSQL answer this empty query.
            let ended = connection.client.simple_query("");
            if is_router {
                _ = timeout(ROUTER_CANCEL_TIMEOUT, ended).await;
            } else if connection.is_suspect() {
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
