//! Reads the response of an endpoint, and turns it into a verdict on the request.

use std::time::{Duration, SystemTime};

use http::StatusCode;
use http::header::{HeaderMap, RETRY_AFTER};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use millrace_model::limit;

use crate::health::FailureCause;

/// Longest pause that an endpoint may ask for.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3_600);

/// The limits of size and time for reading the body of a response. The body is read so that the
/// connection can be reused, and to report the reason of a failure.
pub(crate) const BODY_BYTES_MAX: usize = 64 * 1024;
const BODY_MAX: Duration = Duration::from_secs(1);

/// The result of a request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum PushResult {
    /// The endpoint has the messages.
    Taken,
    /// The endpoint refused the messages.
    Refused {
        /// The cause: the endpoint, or the messages.
        blame: FailureCause,
        /// In words, for people.
        reason: String,
        /// The pause that the endpoint asked for with `Retry-After`.
        retry_after: Option<Duration>,
    },
    /// The endpoint responded with one of the push's `reject_statuses`.
    Rejected(String),
    /// The endpoint did not respond.
    Silent(String),
    /// The endpoint responded with 410 Gone: it wants no more messages.
    Gone,
}

impl PushResult {
    /// Whether one message of a batch may have caused it.
    pub(crate) fn may_be_due_to_message(&self) -> bool {
        match self {
            Self::Refused { blame, .. } => *blame != FailureCause::Endpoint,
            Self::Rejected(_) => true,
            Self::Taken | Self::Silent(_) | Self::Gone => false,
        }
    }
}

/// Reads a response. With `has_credentials` its body is not quoted in the reason: an endpoint may
/// repeat the headers that it refuses.
///
/// Also returns the start of the body of an error, under the same condition.
pub(crate) async fn read(
    response: http::Response<Incoming>,
    has_credentials: bool,
    reject_statuses: &[u16],
) -> (PushResult, String) {
    let (head, body) = response.into_parts();
    let is_quoted = !has_credentials && !head.status.is_success();

    // The body is read even if it is not quoted, so that the connection can be reused.
    let mut body = Limited::new(body, BODY_BYTES_MAX);
    let mut quoted = Vec::new();
    let _ = tokio::time::timeout(BODY_MAX, async {
        while let Some(Ok(frame)) = body.frame().await {
            if is_quoted && let Some(data) = frame.data_ref() {
                quoted.extend_from_slice(data);
            }
        }
    })
    .await;

    let verdict = match head.status {
        status if status.is_success() => PushResult::Taken,
        status if reject_statuses.contains(&status.as_u16()) => {
            PushResult::Rejected(reason(status, &quoted))
        }
        StatusCode::GONE => PushResult::Gone,
        status => PushResult::Refused {
            blame: blame(status),
            reason: reason(status, &quoted),
            retry_after: retry_after(status, &head.headers),
        },
    };

    quoted.truncate(limit::REJECT_REASON_BYTES_MAX);
    (
        verdict,
        shortened(String::from_utf8_lossy(&quoted).into_owned()),
    )
}

/// The likely cause of a refusal. Many endpoints respond with 500 to a message that they cannot
/// read.
fn blame(status: StatusCode) -> FailureCause {
    match status.as_u16() {
        400 | 413 | 415 | 422 => FailureCause::Message,
        500 => FailureCause::Either,
        _ => FailureCause::Endpoint,
    }
}

/// Status and first line of the response, as a dead letter keeps it.
fn reason(status: StatusCode, body: &[u8]) -> String {
    let mut reason = format!("the endpoint answered {status}");
    let text = std::str::from_utf8(body).unwrap_or_default();
    let line = text.lines().map(str::trim).find(|line| !line.is_empty());
    if let Some(line) = line.filter(|line| !line.contains(char::is_control)) {
        reason.push_str(": ");
        reason.push_str(line);
    }
    shortened(reason)
}

/// Cuts a reason to the length that a dead letter keeps.
pub(crate) fn shortened(mut reason: String) -> String {
    let most = reason.floor_char_boundary(limit::REJECT_REASON_BYTES_MAX);
    reason.truncate(most);
    reason
}

/// The `Retry-After` of a response 429 or 503, given in seconds or as a date.
pub(crate) fn retry_after(status: StatusCode, headers: &HeaderMap) -> Option<Duration> {
    if !matches!(
        status,
        StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE
    ) {
        return None;
    }

    let text = headers.get(RETRY_AFTER)?.to_str().ok()?;
    // Some servers send decimals, which the RFC does not allow.
    let pause = match text.trim().parse::<f64>() {
        Ok(seconds) if seconds.is_finite() && seconds >= 0.0 => {
            Duration::from_secs_f64(seconds.min(RETRY_AFTER_MAX.as_secs_f64()))
        }
        _ => {
            let date = httpdate::parse_http_date(text).ok()?;
            date.duration_since(SystemTime::now()).unwrap_or_default()
        }
    };
    Some(pause.min(RETRY_AFTER_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_is_a_line_that_a_dead_letter_can_keep() {
        let status = StatusCode::INTERNAL_SERVER_ERROR;
        let start = "the endpoint answered 500 Internal Server Error";
        assert_eq!(
            reason(status, b"\n  no database \nat x"),
            format!("{start}: no database")
        );
        for unread in [&b""[..], b"\xff\xfe", b"a\x1b[31mb"] {
            assert_eq!(reason(status, unread), start);
        }
        let long = reason(status, "€".repeat(1_000).as_bytes());
        assert!(long.len() <= limit::REJECT_REASON_BYTES_MAX, "{long}");
    }

    #[test]
    fn only_the_busy_are_left_alone_for_as_long_as_they_ask() {
        let asks = |status: u16, value: &str| {
            let value = value.parse().expect("a value");
            let headers = HeaderMap::from_iter([(RETRY_AFTER, value)]);
            retry_after(StatusCode::from_u16(status).expect("a status"), &headers)
        };
        assert_eq!(asks(429, "7"), Some(Duration::from_secs(7)));
        assert_eq!(asks(503, "999999"), Some(RETRY_AFTER_MAX));
        assert_eq!(
            asks(503, "Thu, 01 Jan 1970 00:00:00 GMT"),
            Some(Duration::ZERO)
        );
        assert_eq!(asks(500, "7"), None);
        assert_eq!(asks(503, "soon"), None);
    }
}
