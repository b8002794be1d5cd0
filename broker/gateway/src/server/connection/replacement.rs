//! Replaces hyper's own bare error responses with problem documents.

use http::StatusCode;

use crate::http::state::GatewayState;
use crate::problem::PROBLEM_JSON;
use crate::server::request;

/// No answer of hyper's own is longer, in bytes. Nearly all of our answers are longer.
pub(super) const BARE_BYTES_MAX: usize = 160;

/// The line that every answer of hyper's own has, and none of ours with a body.
const EMPTY: &str = "\r\ncontent-length: 0\r\n";

/// An answer in place of hyper's.
pub(super) struct Replacement {
    bytes: Vec<u8>,
    written: usize,
}

impl Replacement {
    /// The answer in place of `bytes`, if they are one of hyper's own. `is_too_large` says that the
    /// head exceeded the limit for unauthenticated clients, which hyper does not know.
    pub(super) fn of(bytes: &[u8], gateway: &GatewayState, is_too_large: bool) -> Option<Self> {
        let (head, status) = bare(bytes)?;
        if !is_too_large {
            return Some(ours(gateway, head, status));
        }
        let (_, headers) = head.split_once("\r\n")?;
        let status = StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE;
        Some(ours(
            gateway,
            &format!("HTTP/1.1 {status}\r\n{headers}"),
            status,
        ))
    }

    /// What is still to be written.
    pub(super) fn rest(&self) -> &[u8] {
        &self.bytes[self.written..]
    }

    /// So many bytes more were written.
    pub(super) fn wrote(&mut self, bytes: usize) {
        self.written += bytes;
    }
}

/// The head and status, if that is all there is and it is hyper's: each answer of ours has an id.
fn bare(bytes: &[u8]) -> Option<(&str, StatusCode)> {
    let head = std::str::from_utf8(bytes).ok()?;
    let status = head.strip_prefix("HTTP/1.")?.get(2..5)?;
    let status = StatusCode::from_bytes(status.as_bytes()).ok()?;
    let is_bare = status.is_client_error() && head.ends_with("\r\n\r\n") && head.contains(EMPTY);
    (is_bare && !head.contains("\r\nx-request-id: ")).then_some((head, status))
}

/// The problem, under hyper's `head` (version, status, close and date).
fn ours(gateway: &GatewayState, head: &str, status: StatusCode) -> Replacement {
    let failure = request::unreadable(gateway.config(), status);
    gateway.metrics().refused(failure.code());
    let id = gateway.service().context().entropy().request_id();
    let id = String::from_utf8_lossy(&id);
    let body = failure.text();
    let length = body.len();
    let lines = format!(
        "\r\ncontent-type: {PROBLEM_JSON}\r\nx-request-id: {id}\r\ncontent-length: {length}\r\n"
    );
    let mut bytes = head.replacen(EMPTY, &lines, 1).into_bytes();
    bytes.extend(body);
    Replacement { bytes, written: 0 }
}
