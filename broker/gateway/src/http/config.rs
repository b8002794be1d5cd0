//! The settings of the HTTP server.

use std::sync::Arc;
use std::time::Duration;

use millrace_model::limit;
use millrace_trust::{PluginKeys, ServerTls, Tokens};

use crate::provider::Providers;

/// The limits, credentials and optional features of the HTTP server.
#[derive(Clone, Debug)]
pub struct GatewayConfig {
    /// Maximum body size of a publish or send, in bytes.
    pub request_bytes_max: usize,
    /// Maximum number of events in one publish or send.
    pub request_events_max: usize,
    /// How long a body may take to arrive before the request fails with 408.
    pub body_read_max: Duration,
    /// How long a request's head may take to arrive, counted from its first byte.
    pub head_read_max: Duration,
    /// How long a connection may be idle between requests. Load balancers commonly close idle
    /// connections after 60 seconds. The broker should wait longer, so that it never closes a
    /// connection on which a request is in transit.
    pub idle_max: Duration,
    /// How long a client may leave a response unread before its connection is closed.
    pub unread_max: Duration,
    /// Maximum size of a request's head, in bytes. A larger head gets 431, and its connection is
    /// closed.
    pub head_bytes_max: usize,
    /// Maximum number of connections. Further clients wait in the listen backlog.
    pub connections_max: usize,
    /// The origins of web pages that may use the broker, such as `https://example.com`, or `*` for
    /// all; none when empty.
    pub cors_origins: Vec<String>,
    /// The origin at which clients reach the broker through a proxy, such as
    /// `https://queues.example.com`.
    pub public_url: Option<String>,
    /// How long requests in flight may continue after shutdown begins.
    pub stop_max: Duration,
    /// The encoding of `ce-` header values.
    pub ce_headers: HeaderEncoding,
    /// Whether the web console is served.
    pub has_console: bool,
    /// The files of `/docs/`. Without them, that path returns 404.
    pub docs: Option<Docs>,
    /// Whether the broker listens only on a loopback address.
    pub is_local: bool,
    /// The operators' tokens. Without them, authentication is off.
    pub tokens: Option<Arc<Tokens>>,
    /// The identity providers whose tokens are accepted.
    pub providers: Option<Arc<Providers>>,
    /// The public keys of trusted plugin authors. Without them, plugins need no signature.
    pub plugin_keys: Option<Arc<PluginKeys>>,
    /// The server certificate. Without it, the server uses plain HTTP.
    pub tls: Option<Arc<ServerTls>>,
}

/// Finds a documentation file by name. The binary supplies this function, so that editing the
/// documentation does not recompile the gateway.
pub type Docs = fn(&str) -> Option<DocsFile>;

/// A file of the documentation.
#[derive(Clone, Copy, Debug)]
pub struct DocsFile {
    /// The file name, with the extension `html`, `js`, `css`, `svg` or `json`.
    pub name: &'static str,
    /// The uncompressed content.
    pub bytes: &'static [u8],
    /// An alphanumeric digest of the content, for the `ETag`.
    pub digest: &'static str,
}

/// The encoding of `ce-` header values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HeaderEncoding {
    /// Percent-encoded, as the CloudEvents HTTP binding specifies. A `%` without two hex digits is
    /// refused.
    #[default]
    Percent,
    /// Plain UTF-8, for senders that do not percent-encode. `%` and quotes have no special meaning.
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
