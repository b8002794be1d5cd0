//! Responds to `OPTIONS` with the methods of a path, to CORS preflights, and to the validation
//! handshake of CloudEvents HTTP 1.1 Web Hooks.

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

/// The response headers that a web page may read, in addition to the CORS safelist.
const EXPOSED: HeaderValue = HeaderValue::from_static(
    "ETag, Retry-After, X-Request-Id, Allow, Accept-Encoding, Millrace-Leader, Millrace-Queue-Kind",
);

/// How long a browser may cache a preflight response, in seconds.
const PREFLIGHT_SECONDS: u32 = 600;

/// Builds the response for a path with the methods `allow`. `takes_events` is true for the paths of
/// publish and send.
pub(crate) fn response(
    headers: &HeaderMap,
    allow: &HeaderValue,
    takes_events: bool,
    cors: Option<&Cors>,
) -> Response {
    let mut response = Response::default();
    *response.status_mut() = StatusCode::NO_CONTENT;
    response.headers_mut().insert(ALLOW, allow.clone());
    if cors.is_some_and(|cors| cors.allowed_origin.is_some())
        && headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD)
    {
        preflight(headers, allow, response.headers_mut());
    }
    if takes_events && let Some(origin) = headers.get(WEBHOOK_REQUEST_ORIGIN) {
        // Webhook senders expect 200. Every origin and rate is allowed, because deliveries are
        // authorized and rate-limited like any other publish.
        *response.status_mut() = StatusCode::OK;
        let headers = response.headers_mut();
        headers.insert(WEBHOOK_ALLOWED_ORIGIN, origin.clone());
        headers.insert(WEBHOOK_ALLOWED_RATE, HeaderValue::from_static("*"));
    }
    response
}

fn preflight(request_headers: &HeaderMap, allow: &HeaderValue, headers: &mut HeaderMap) {
    headers.insert(ACCESS_CONTROL_ALLOW_METHODS, allow.clone());
    headers.insert(ACCESS_CONTROL_MAX_AGE, PREFLIGHT_SECONDS.into());
    if let Some(names) = request_headers.get(ACCESS_CONTROL_REQUEST_HEADERS) {
        headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, names.clone());
    }
}

/// The CORS headers for the response to one request.
pub(crate) struct Cors {
    /// The value of `Access-Control-Allow-Origin`; `None` if the origin is absent or not allowed.
    allowed_origin: Option<HeaderValue>,
    /// Whether the response needs `Vary: Origin`.
    varies: bool,
}

impl Cors {
    /// Evaluates the request's `Origin`. Returns `None` if the configuration allows no origins.
    pub(crate) fn for_request(config: &GatewayConfig, headers: &HeaderMap) -> Option<Self> {
        let origins = &config.cors_origins;
        if origins.is_empty() {
            return None;
        }

        let allows_any = origins.iter().any(|origin| origin == "*");
        let allowed_origin = match headers.get(ORIGIN) {
            Some(_) if allows_any => Some(HeaderValue::from_static("*")),
            Some(origin) if origins.iter().any(|allowed| origin == allowed.as_str()) => {
                // Copied, because a slice of the head would keep hyper's read buffer in memory.
                HeaderValue::from_bytes(origin.as_bytes()).ok()
            }
            _ => None,
        };
        Some(Self {
            allowed_origin,
            varies: !allows_any,
        })
    }

    /// Adds the CORS headers to a response.
    pub(crate) fn add_to(self, headers: &mut HeaderMap) {
        if self.varies {
            headers.append(VARY, HeaderValue::from_static("origin"));
        }
        if let Some(allowed_origin) = self.allowed_origin {
            headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, allowed_origin);
            headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED);
        }
    }
}
