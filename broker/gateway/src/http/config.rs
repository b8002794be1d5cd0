//! What HTTP allows.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::limit;
use millrace_trust::{PluginKeys, ServerTls, Tokens};

use crate::provider::Providers;

/// The limits of HTTP. The defaults serve; each can be lowered.
#[derive(Clone, Debug)]
pub struct GatewayConfig {
    /// Largest body of a publish or send, in bytes.
    pub request_bytes_max: usize,
    /// Most events of one publish or send.
    pub request_events_max: usize,
    /// How long a body may take to arrive; past it the request gets 408.
    pub body_read_max: Duration,
    /// How long a request's head may take to arrive, from its first byte on.
    pub head_read_max: Duration,
    /// How long a connection may stay open between two requests. Load balancers commonly close idle
    /// connections after 60 seconds; the broker should not do so first, since a request may be on
    /// its way.
    pub idle_max: Duration,
    /// How long a client may leave an answer unread before its connection is cut.
    pub unread_max: Duration,
    /// Largest head of a request, in bytes; past it the request gets 431, and its connection is
    /// closed.
    pub head_bytes_max: usize,
    /// Most connections; more wait in the operating system's queue.
    pub connections_max: usize,
    /// The origins of web pages that may use the broker, such as `https://example.com`, or `*` for
    /// all; none when empty.
    pub cors_origins: Vec<String>,
    /// The origin at which clients reach the broker through a proxy, such as
    /// `https://queues.example.com`.
    pub public_url: Option<String>,
    /// How long requests in flight may go on after the order to stop.
    pub stop_max: Duration,
    /// How the values of `ce-` headers are written.
    pub ce_headers: HeaderEncoding,
    /// Whether the web console is served.
    pub has_console: bool,
    /// The documentation that browsers can read; without it, `/docs/` answers 404.
    pub docs: Option<Docs>,
    /// Whether only clients of this machine reach the broker.
    pub is_local: bool,
    /// The tokens that clients need; without any, everybody may do everything.
    pub tokens: Option<Arc<Tokens>>,
    /// The identity providers whose tokens are taken.
    pub providers: Option<Arc<Providers>>,
    /// The keys of trusted authors of plugins. Without any, everybody who may store plugins is
    /// trusted.
    pub plugin_keys: Option<Arc<PluginKeys>>,
    /// The certificate that clients are served with; without one, nothing is encrypted.
    pub tls: Option<Arc<ServerTls>>,
}

/// Finds a file of the documentation by its name. The program gives it to the gateway, so that a
/// new word in the documentation does not compile the gateway again.
pub type Docs = fn(&str) -> Option<DocsFile>;

/// A file of the documentation.
#[derive(Clone, Copy, Debug)]
pub struct DocsFile {
    /// The name, with an ending: `html`, `js`, `css`, `svg` or `json`.
    pub name: &'static str,
    /// The content.
    pub bytes: &'static [u8],
    /// Another text has another digest, of letters and digits.
    pub digest: &'static str,
}

/// How senders write the values of `ce-` headers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HeaderEncoding {
    /// As the CloudEvents HTTP binding has it: percent-encoded. A `%` without two hex digits is
    /// refused.
    #[default]
    Percent,
    /// As they are, in UTF-8: senders that do not know of percent-encoding mean each `%` and each
    /// quote.
    Literal,
}

impl Default for GatewayConfig {
    fn default() -> Self {
        Self {
            request_bytes_max: limit::REQUEST_BYTES_MAX,
            request_events_max: limit::REQUEST_EVENTS_MAX,
            body_read_max: Duration::from_secs(60),
            head_read_max: Duration::from_secs(60),
            idle_max: Duration::from_secs(75),
            unread_max: Duration::from_secs(30),
            head_bytes_max: 256 * 1024,
            connections_max: 16_384,
            cors_origins: Vec::new(),
            public_url: None,
            stop_max: Duration::from_secs(10),
            ce_headers: HeaderEncoding::Percent,
            has_console: true,
            docs: None,
            is_local: false,
            tokens: None,
            providers: None,
            plugin_keys: None,
            tls: None,
        }
    }
}
