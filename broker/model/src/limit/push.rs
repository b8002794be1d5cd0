//! Limits of queues that post their messages to an endpoint.

/// Longest URL of an endpoint, in bytes: the common limit of browsers and proxies.
pub const PUSH_URL_BYTES_MAX: usize = 2_048;

/// Most concurrent requests to the endpoint of one queue.
pub const PUSHES_IN_FLIGHT_MAX: u32 = 1_000;

/// Longest time that an endpoint may take to respond, in seconds.
pub const PUSH_TIMEOUT_SECONDS_MAX: u32 = 300;

/// Most keys that sign the requests of one queue: the current one and the next.
pub const PUSH_SECRETS_MAX: usize = 2;

/// Most bytes of events that one node has in memory to push them.
pub const PUSH_BYTES_IN_FLIGHT_MAX: usize = 128 * 1024 * 1024;

/// Most statuses at which a push rejects a message.
pub const PUSH_REJECT_STATUSES_MAX: usize = 32;

/// Most further form fields of a request for an OAuth token.
pub const OAUTH_FORM_FIELDS_MAX: usize = 16;

/// Most custom headers of one push.
pub const PUSH_HEADERS_MAX: usize = 16;

/// Longest name of a custom header, in bytes.
pub const PUSH_HEADER_NAME_BYTES_MAX: usize = 128;

/// Longest value of a custom header, in bytes: enough for a JSON Web Token.
pub const PUSH_HEADER_VALUE_BYTES_MAX: usize = 4_096;

/// Most bytes of the certificate authorities of one push, as PEM: about eight certificates.
pub const PUSH_CA_BYTES_MAX: usize = 16 * 1024;

/// Failed attempts that a node keeps for a push queue; it keeps as many successful ones.
pub const PUSH_ATTEMPTS_KEPT_MAX: usize = 10;

/// Queues for which a node keeps push attempts.
pub const PUSH_HISTORIES_MAX: usize = 4_096;

/// Longest secret of an incoming webhook, and longest text among its settings, in bytes.
pub const WEBHOOK_TEXT_BYTES_MAX: usize = 256;

/// How far the signed time of an incoming webhook may be from the node's clock, in seconds.
pub const WEBHOOK_AGE_SECONDS_MAX: u64 = 300;

/// Largest response that a push publishes, in bytes, before and after decompression.
pub const REPLY_BYTES_MAX: usize = super::EVENT_BYTES_MAX;

/// Most bytes that one node holds for responses that are too large for a request's own buffer.
pub const REPLY_BYTES_IN_FLIGHT_MAX: usize = 256 * 1024 * 1024;

/// Least time for which a topic knows that a pushed message has its event, in seconds.
pub const FEED_WINDOW_SECONDS_MIN: u64 = 3_600;
