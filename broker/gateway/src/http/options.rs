//! `OPTIONS`: which methods a path has, whether a web page may use them (CORS), and whether a
//! webhook may deliver there (CloudEvents HTTP 1.1 Web Hooks).

use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    ACCESS_CONTROL_REQUEST_METHOD, ALLOW, ORIGIN, VARY,
};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};

use crate::http::config::GatewayConfig;
use crate::response::Response;

const WEBHOOK_REQUEST_ORIGIN: HeaderName = HeaderName::from_static("webhook-request-origin");
const WEBHOOK_ALLOWED_ORIGIN: HeaderName = HeaderName::from_static("webhook-allowed-origin");
const WEBHOOK_ALLOWED_RATE: HeaderName = HeaderName::from_static("webhook-allowed-rate");

/// Headers of answers that a web page may read beside the few that it always may.
const EXPOSED: HeaderValue = HeaderValue::from_static(
    "ETag, Retry-After, X-Request-Id, Allow, Accept-Encoding, Millrace-Leader",
);

/// How long a browser may remember the answer to a preflight request, in seconds.
const PREFLIGHT_SECONDS: u32 = 600;

/// The answer to `OPTIONS` at a path with these methods; `takes_events` where events are published
/// or sent.
pub(crate) fn answer(
    headers: &HeaderMap,
    allow: &HeaderValue,
    takes_events: bool,
    cors: Option<&Cors>,
) -> Response {
    let mut response = Response::default();
    *response.status_mut() = StatusCode::NO_CONTENT;
    response.headers_mut().insert(ALLOW, allow.clone());
    if cors.is_some_and(|cors| cors.allowed.is_some())
        && headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD)
    {
        preflight(headers, allow, response.headers_mut());
    }
    if let (true, Some(origin)) = (takes_events, headers.get(WEBHOOK_REQUEST_ORIGIN)) {
        // Senders expect this status. Whoever may publish by hand may do so by a webhook, as fast
        // as the broker takes it.
        *response.status_mut() = StatusCode::OK;
        let headers = response.headers_mut();
        headers.insert(WEBHOOK_ALLOWED_ORIGIN, origin.clone());
        headers.insert(WEBHOOK_ALLOWED_RATE, HeaderValue::from_static("*"));
    }
    response
}

fn preflight(asked: &HeaderMap, allow: &HeaderValue, headers: &mut HeaderMap) {
    headers.insert(ACCESS_CONTROL_ALLOW_METHODS, allow.clone());
    headers.insert(ACCESS_CONTROL_MAX_AGE, PREFLIGHT_SECONDS.into());
    if let Some(names) = asked.get(ACCESS_CONTROL_REQUEST_HEADERS) {
        headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, names.clone());
    }
}

/// The CORS headers for the web page that asked, if web pages may use the broker.
pub(crate) struct Cors {
    /// The value of `Access-Control-Allow-Origin`; none for a page that is not allowed, or no page.
    allowed: Option<HeaderValue>,
    /// Whether the answer depends on the page.
    varies: bool,
}

impl Cors {
    /// For a request with these headers; none when the configuration allows no origins.
    pub(crate) fn of(config: &GatewayConfig, headers: &HeaderMap) -> Option<Self> {
        let origins = &config.cors_origins;
        if origins.is_empty() {
            return None;
        }
        let is_any = origins.iter().any(|origin| origin == "*");
        let origin = headers.get(ORIGIN);
        let is_named = |origin: &&HeaderValue| origins.iter().any(|it| *origin == it.as_str());
        let allowed = match origin {
            Some(_) if is_any => Some(HeaderValue::from_static("*")),
            // Copied: a part of the head would keep all of it in memory.
            origin => origin
                .filter(is_named)
                .and_then(|origin| HeaderValue::from_bytes(origin.as_bytes()).ok()),
        };
        Some(Self {
            allowed,
            varies: !is_any,
        })
    }

    /// Adds it to the headers of an answer.
    pub(crate) fn tell(self, headers: &mut HeaderMap) {
        if self.varies {
            headers.append(VARY, HeaderValue::from_static("origin"));
        }
        if let Some(allowed) = self.allowed {
            headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, allowed);
            headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED);
        }
    }
}
