//! A connection to one peer that reconnects automatically.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use crate::connection::{ConnectError, Connection, GreetedStream, PendingRequest, RequestError};

/// The initial delay before reconnecting. It doubles with each failure, up to [`RETRY_MAX`].
const RETRY_MIN: Duration = Duration::from_millis(50);

const RETRY_MAX: Duration = Duration::from_millis(500);

/// The delay after a refusal. It is longer, because an operator must act first.
const RETRY_REFUSED: Duration = Duration::from_secs(2);

/// A connection to one peer that is re-established whenever it is lost. Dropping the link closes
/// it.
#[derive(Debug)]
pub struct Link {
    connection: watch::Receiver<Option<Arc<Connection>>>,
    task: AbortHandle,
}

impl Drop for Link {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Link {
    /// Starts a task that calls `connect` now and whenever the connection is lost. `peer` names the
    /// peer in log messages.
    pub fn open<F>(peer: String, connect: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<GreetedStream, ConnectError>> + Send + 'static,
    {
        let (current_connection, connection) = watch::channel(None);
        let task = tokio::spawn(keep_connected(peer, connect, current_connection)).abort_handle();
        Self { connection, task }
    }

    /// Returns the current connection, if it is open.
    pub fn connection(&self) -> Option<Arc<Connection>> {
        let connection = self.connection.borrow().clone();
        connection.filter(|connection| connection.is_open())
    }

    /// Sends a request as [`Connection::send`] does.
    ///
    /// # Errors
    /// [`RequestError::Unsent`], also when there is no connection.
    pub async fn send(
        &self,
        verb: u8,
        parts: Vec<Bytes>,
        deadline: Instant,
    ) -> Result<PendingRequest, RequestError> {
        let connection = self.connection().ok_or(RequestError::Unsent)?;
        connection.send(verb, parts, deadline).await
    }
}

async fn keep_connected<F>(
    peer: String,
    connect: impl Fn() -> F,
    current_connection: watch::Sender<Option<Arc<Connection>>>,
) where
    F: Future<Output = Result<GreetedStream, ConnectError>>,
{
    let mut retry_delay = RETRY_MIN;
    loop {
        match connect().await {
            Ok(greeted) => {
                let connection = Connection::start(greeted);
                current_connection.send_replace(Some(Arc::clone(&connection)));
                tracing::info!(peer, "connected to a peer");
                connection.closed().await;
                current_connection.send_replace(None);
                tracing::warn!(peer, "lost the connection to a peer");
                retry_delay = RETRY_MIN;
            }
            Err(ConnectError::Io(error)) => {
                tracing::trace!(peer, %error, "no connection");
                retry_delay = (retry_delay * 2).min(RETRY_MAX);
            }
            Err(ConnectError::Refused(_)) => retry_delay = RETRY_REFUSED,
        }
        tokio::time::sleep(retry_delay).await;
    }
}
