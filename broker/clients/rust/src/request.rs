//! Calls of any other route.

use std::fmt::{self, Display};
use std::sync::Arc;
use std::time::Duration;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use reqwest::Method;
use reqwest::header::{ACCEPT, CONTENT_TYPE, HeaderName, HeaderValue};
use serde::Serialize;
use tokio::time::Instant;

use crate::error::{Error, Result};
use crate::http::{Answer, Response, not_a_broker};
use crate::json::to_json;
use crate::ledger::Ledger;
use crate::retry::{FOREVER, Retries};
use crate::transport::{Call, Transport};

/// Encodes a segment of a path, or a name or value of a query.
pub(crate) fn escape(text: &str) -> impl Display {
    const SET: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'_')
        .remove(b'.')
        .remove(b':');
    utf8_percent_encode(text, SET)
}

const METHODS: [&str; 7] = ["GET", "HEAD", "OPTIONS", "POST", "PUT", "PATCH", "DELETE"];

const OWN_HEADERS: [&str; 7] = [
    "accept-encoding",
    "connection",
    "content-length",
    "expect",
    "host",
    "transfer-encoding",
    "upgrade",
];

/// The part of a call that keeps it from going unchanged as one request with one JSON response.
fn obstacle(call: &Call) -> Option<&'static str> {
    let path = &call.path;
    let (route, query) = path.split_once('?').unwrap_or((path, ""));
    let [route, query] = [route, query].map(|it| percent_decode_str(it).decode_utf8_lossy());
    let segments: Vec<_> = route.split('/').collect();
    let is_plain = |it: u8| it.is_ascii_graphic() && !b"#\\".contains(&it);
    let is_kept = path.starts_with('/')
        && !path.starts_with("//")
        && path.len() <= 65_000
        && path.bytes().all(is_plain)
        && !segments.iter().any(|it| matches!(*it, "." | ".."));
    let accept = call.headers.get(ACCEPT).and_then(|it| it.to_str().ok());
    let is_stream = matches!(segments[..], ["", "v1", "queues", _, "stream"])
        || accept.is_some_and(|it| it.to_lowercase().contains("text/event-stream"));
    // Any other method than POST would be repeated, although an action may have an effect.
    let is_action =
        !route.starts_with("/v1/") && query.split('&').any(|it| it.starts_with("Action="));
    let has_own_header = OWN_HEADERS.iter().any(|it| call.headers.contains_key(*it));
    let obstacles = [
        (!METHODS.contains(&call.method.as_str()), "this method"),
        (!is_kept, "a path that is not plain and percent-encoded"),
        (has_own_header, "a header for framing or encoding"),
        (is_stream, "a request for a stream"),
        (
            is_action && call.method != Method::POST,
            "an Action without POST",
        ),
    ];
    obstacles.into_iter().find(|it| it.0).map(|it| it.1)
}

/// Any success counts, except a web page in place of the API, such as a proxy's during maintenance.
fn read_response(answer: Answer, path: &str) -> Result<Response> {
    let response = answer.success()?;

    let media_type = response.headers.get(CONTENT_TYPE);
    let is_page = media_type.is_some_and(|value| value.as_bytes().starts_with(b"text/html"));
    if is_page && path.starts_with("/v1/") {
        return Err(not_a_broker());
    }
    Ok(response)
}

/// A call of any route except a stream.
///
/// [`Client::request`](crate::Client::request) makes one.
#[must_use = "a request does nothing until it is sent"]
pub struct Request {
    transport: Arc<Transport>,
    ledger: Ledger,
    call: Result<Call>,
    is_idempotent: bool,
}

impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Request").finish_non_exhaustive()
    }
}

impl Request {
    pub(crate) fn new(
        transport: Arc<Transport>,
        ledger: Ledger,
        method: Method,
        path: &str,
    ) -> Self {
        let is_idempotent = method.is_idempotent();
        let call = match Call::new(method, path.to_owned()) {
            call if call.method == Method::POST => call.with_new_key(),
            call => call,
        };
        Self {
            transport,
            ledger,
            call: Ok(call),
            is_idempotent,
        }
    }

    /// Adds a parameter to the query.
    pub fn query(self, name: &str, value: impl Display) -> Self {
        self.change(|mut call| {
            let separator = if call.path.contains('?') { '&' } else { '?' };
            call.path += &format!("{separator}{}={}", escape(name), escape(&value.to_string()));
            Ok(call)
        })
    }

    /// Sets a header.
    pub fn header(self, name: &str, value: &str) -> Self {
        self.change(|mut call| {
            let header = HeaderName::try_from(name)
                .ok()
                .zip(HeaderValue::from_bytes(value.as_bytes()).ok());
            let (name, value) = header.ok_or_else(|| Error::invalid("a header is invalid"))?;
            call.headers.insert(name, value);
            Ok(call)
        })
    }

    /// Sets the body to a JSON value.
    pub fn json(self, body: &(impl Serialize + ?Sized)) -> Self {
        match to_json(body) {
            Ok(body) => self.body(body.get()),
            Err(error) => self.change(|_| Err(error)),
        }
    }

    /// Sets the body. It is declared as JSON unless you set the header `content-type`.
    pub fn body(self, body: impl Into<Vec<u8>>) -> Self {
        self.change(|call| Ok(call.with_body("application/json", body.into())))
    }

    /// Sets whether an attempt whose outcome is unknown is repeated. By default a POST is not.
    ///
    /// All attempts of a POST have the same `Idempotency-Key`.
    pub fn idempotent(mut self, is_idempotent: bool) -> Self {
        self.is_idempotent = is_idempotent;
        self
    }

    /// Extends the timeouts by the time that the broker may take on purpose, as in a long poll.
    pub fn wait(self, wait: Duration) -> Self {
        self.change(|mut call| {
            call.wait = wait.min(FOREVER);
            // Long polls must not block other requests.
            call.is_urgent = !wait.is_zero();
            Ok(call)
        })
    }

    /// Sends the request, with retries. A status that is not a success is an error.
    pub async fn send(self) -> Result<Response> {
        self.ledger.check_open()?;
        let call = self.call?;
        if let Some(it) = obstacle(&call) {
            let rule = "cannot be sent unchanged as one request with one JSON response";
            return Err(Error::invalid(format!("{it} {rule}")));
        }
        let deadline = Instant::now() + self.transport.timeout + call.wait;
        let mut retries = Retries::until(deadline, !call.method.is_safe());
        loop {
            let read = |answer| read_response(answer, &call.path);
            match self.transport.attempt(&call, read).await {
                Ok(response) => return Ok(response),
                Err(error) if error.in_doubt && !self.is_idempotent => {
                    return Err(error.unknown_if(true));
                }
                Err(error) => retries.after(&error).await?,
            }
        }
    }

    fn change(mut self, change: impl FnOnce(Call) -> Result<Call>) -> Self {
        self.call = self.call.and_then(change);
        self
    }
}
