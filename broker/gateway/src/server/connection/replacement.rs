//! Replaces hyper's own bare error responses with problem documents.

use http::StatusCode;

use crate::http::state::GatewayState;
use crate::problem::PROBLEM_JSON;
use crate::server::request;

/// An upper bound on the size of hyper's own responses. Nearly all of the broker's are longer.
pub(super) const HYPER_RESPONSE_BYTES_MAX: usize = 160;

/// A header line that all of hyper's own responses have.
const ZERO_LENGTH_LINE: &str = "\r\ncontent-length: 0\r\n";

/// A response that is written instead of hyper's.
pub(super) struct Replacement {
    bytes: Vec<u8>,
    written: usize,
}

impl Replacement {
    /// Returns the replacement if `bytes` are one of hyper's own responses. `is_too_large` says
    /// that the head exceeded the limit for unauthenticated clients, which hyper does not know.
    pub(super) fn new(bytes: &[u8], gateway: &GatewayState, is_too_large: bool) -> Option<Self> {
        let (head, status) = parse_hyper_response(bytes)?;
        if !is_too_large {
            return Some(with_problem(gateway, head, status));
        }
        let (_, headers) = head.split_once("\r\n")?;
        let status = StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE;
        let head = format!("HTTP/1.1 {status}\r\n{headers}");
        Some(with_problem(gateway, &head, status))
    }

    /// Returns the bytes that are not written yet.
    pub(super) fn rest(&self) -> &[u8] {
        &self.bytes[self.written..]
    }

    pub(super) fn record_written(&mut self, bytes: usize) {
        self.written += bytes;
    }
}

/// Parses `bytes` if they are one of hyper's own responses: a 4xx head without a body, and without
/// the request id that all of the broker's responses have.
fn parse_hyper_response(bytes: &[u8]) -> Option<(&str, StatusCode)> {
    let head = std::str::from_utf8(bytes).ok()?;
    let status = head.strip_prefix("HTTP/1.")?.get(2..5)?;
    let status = StatusCode::from_bytes(status.as_bytes()).ok()?;
    let is_bare =
        status.is_client_error() && head.ends_with("\r\n\r\n") && head.contains(ZERO_LENGTH_LINE);
    (is_bare && !head.contains("\r\nx-request-id: ")).then_some((head, status))
}

/// Adds a problem document to hyper's `head`, which has the version, status, `Connection` and
/// `Date`.
fn with_problem(gateway: &GatewayState, head: &str, status: StatusCode) -> Replacement {
    let failure = request::parse_failure(gateway.config(), status);
    gateway.metrics().count_error(failure.code());
    let id = gateway.service().context().entropy().request_id();
    let id = String::from_utf8_lossy(&id);
    let body = failure.text();
    let length = body.len();
    let lines = format!(
        "\r\ncontent-type: {PROBLEM_JSON}\r\nx-request-id: {id}\r\ncontent-length: {length}\r\n"
    );
    let mut bytes = head.replacen(ZERO_LENGTH_LINE, &lines, 1).into_bytes();
    bytes.extend(body);
    Replacement { bytes, written: 0 }
}
