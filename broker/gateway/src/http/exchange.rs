//! The state that a connection shares with the request that it serves.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use millrace_service::{ClientConnection, LoggedIn};
use tokio::sync::Notify;

use crate::http::preauth::PreAuthClient;

/// How long a receive may still lease ready messages after its client has stopped sending. A client
/// that half-closes right after its request still reads the response.
pub(crate) const HALF_CLOSE_GRACE: Duration = Duration::from_millis(100);

/// The peer of a connection.
#[derive(Clone, Debug, Default)]
pub struct Client {
    /// The peer's IP address.
    pub address: Option<IpAddr>,
    /// Set if the node requires authentication. The limits apply until the client authenticates.
    pub preauth: Option<Arc<PreAuthClient>>,
    /// The login from the client's certificate, if that names a user.
    pub login: Option<Arc<LoggedIn>>,
    /// Counts this connection against the quotas of users and accounts.
    pub connection: Arc<ClientConnection>,
}

impl Client {
    /// The limits for unauthenticated clients, as long as the client has not authenticated.
    pub(crate) fn preauth(&self) -> Option<&PreAuthClient> {
        self.preauth
            .as_deref()
            .filter(|client| !client.is_authenticated())
    }
}

/// Signals between a connection and its current request. An HTTP/1 connection reuses one exchange
/// for all of its requests, and HTTP/2 has one per request.
#[derive(Debug, Default)]
pub struct Exchange {
    client: Client,
    /// Whether a request is being served, which suspends the timeout for the next request's head.
    is_serving: AtomicBool,
    /// Whether the handler waits in [`Exchange::closed`], so that the connection must check for
    /// EOF.
    is_watched: AtomicBool,
    /// Whether the client has closed at least its sending half.
    is_closed: AtomicBool,
    closed: Notify,
    /// Whether a response was sent before its request was read completely.
    is_request_unread: AtomicBool,
}

impl Exchange {
    /// Creates the exchange of a connection with `client`.
    pub fn new(client: Client) -> Self {
        Self {
            client,
            ..Self::default()
        }
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.is_serving.load(Ordering::Relaxed)
    }

    pub(crate) fn is_watched(&self) -> bool {
        self.is_watched.load(Ordering::Relaxed)
    }

    /// Stops checking for EOF, for example because the client has sent its next request.
    pub(crate) fn unwatch(&self) {
        self.is_watched.store(false, Ordering::Relaxed);
    }

    /// Records that the client has stopped sending, and wakes the handler.
    pub(crate) fn mark_closed(&self) {
        self.unwatch();
        self.is_closed.store(true, Ordering::Relaxed);
        self.closed.notify_one();
    }

    /// Whether the client has closed at least its sending half.
    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }

    /// Resolves when the client has stopped sending. A half-close cannot be distinguished from a
    /// disconnect, so the handler should lease no more messages.
    pub async fn closed(&self) {
        if !self.is_closed() {
            self.is_watched.store(true, Ordering::Relaxed);
            self.closed.notified().await;
        }
    }

    /// Like [`Exchange::closed`], but resolves no sooner than [`HALF_CLOSE_GRACE`] after `begun`.
    pub(crate) async fn closed_after_grace(&self, begun: tokio::time::Instant) {
        self.closed().await;
        tokio::time::sleep_until(begun + HALF_CLOSE_GRACE).await;
    }

    /// Records that the response is sent before the request was read completely.
    pub(crate) fn mark_request_unread(&self) {
        self.is_request_unread.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_request_unread(&self) -> bool {
        self.is_request_unread.load(Ordering::Relaxed)
    }
}

/// A guard that marks the connection as serving a request until it is dropped.
pub struct Serving(Arc<Exchange>);

impl Serving {
    /// Marks the connection of `exchange` as serving.
    pub fn begin(exchange: &Arc<Exchange>) -> Self {
        exchange.is_serving.store(true, Ordering::Relaxed);
        Self(Arc::clone(exchange))
    }
}

impl Drop for Serving {
    fn drop(&mut self) {
        self.0.unwatch();
        self.0.is_serving.store(false, Ordering::Relaxed);
    }
}
