//! The state that a connection shares with the request that it serves.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use millrace_service::{ClientConnection, LoggedIn};
use tokio::sync::Notify;

use crate::http::preauth::PreAuthClient;

/// Longest time in which a receive may still lease ready messages although its client has left.
pub(crate) const LOOK_MAX: Duration = Duration::from_millis(100);

/// Who is at the other end of a connection.
#[derive(Clone, Debug, Default)]
pub struct Client {
    /// The address.
    pub address: Option<IpAddr>,
    /// The limits of a client that has not shown yet who it is; `None` for all others.
    pub preauth: Option<Arc<PreAuthClient>>,
    /// Who the client is by its certificate, if it has shown one of a user.
    pub login: Option<Arc<LoggedIn>>,
    /// The connection, as the limits of users count it.
    pub connection: Arc<ClientConnection>,
}

impl Client {
    /// The limits for unauthenticated clients, as long as the client has not authenticated.
    pub(crate) fn preauth(&self) -> Option<&PreAuthClient> {
        self.preauth.as_deref().filter(|it| !it.is_known())
    }
}

/// The state of the request that a connection serves; one for all requests of the connection.
#[derive(Debug, Default)]
pub struct Exchange {
    client: Client,
    /// Whether a request is being served: then no head is waited for.
    is_serving: AtomicBool,
    /// Whether the handler waits and wants to be told when the client leaves.
    is_watched: AtomicBool,
    /// Whether the client was seen to send no more, or to be gone.
    has_left: AtomicBool,
    left: Notify,
    /// Whether an answer went out before all of its request was read.
    is_unread: AtomicBool,
}

impl Exchange {
    /// The exchange of a connection with this client.
    pub fn with(client: Client) -> Self {
        Self {
            client,
            ..Self::default()
        }
    }

    /// Who is at the other end.
    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// Whether a request is being served.
    pub(crate) fn is_serving(&self) -> bool {
        self.is_serving.load(Ordering::Relaxed)
    }

    /// Whether [`Exchange::left`] is waited for.
    pub(crate) fn is_watched(&self) -> bool {
        self.is_watched.load(Ordering::Relaxed)
    }

    /// Ends the watch: the client has sent its next request already.
    pub(crate) fn unwatch(&self) {
        self.is_watched.store(false, Ordering::Relaxed);
    }

    /// Notes that the client sends no more: it is gone, or only reads.
    pub(crate) fn leave(&self) {
        self.unwatch();
        self.has_left.store(true, Ordering::Relaxed);
        self.left.notify_one();
    }

    /// Whether the client was seen to send no more.
    pub fn has_left(&self) -> bool {
        self.has_left.load(Ordering::Relaxed)
    }

    /// Ready when the client sends no more. The two cases, a client that is gone and one that still
    /// reads, look the same, so the handler should lease no more messages.
    pub async fn left(&self) {
        if !self.has_left() {
            self.is_watched.store(true, Ordering::Relaxed);
            self.left.notified().await;
        }
    }

    /// Notes that the answer goes out before all of the request was read.
    pub(crate) fn leave_unread(&self) {
        self.is_unread.store(true, Ordering::Relaxed);
    }

    /// Whether [`Exchange::leave_unread`] was called.
    pub(crate) fn is_unread(&self) -> bool {
        self.is_unread.load(Ordering::Relaxed)
    }
}

/// A request of a connection is being served, as long as this lives.
pub struct Serving(Arc<Exchange>);

impl Serving {
    /// From now on.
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
