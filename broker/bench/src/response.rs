//! Extracts receipts, counts and errors from responses by substring search.
//!
//! The generator's events contain none of the search strings, so a search finds the same values as
//! a JSON parser, at a tenth of the cost.

use std::sync::LazyLock;

use memchr::memmem::{self, Finder};

use crate::api::Api;
use crate::request::{STAMP_DIGITS, STAMP_MARK};

static RECEIPT: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(b"\"receipt\":\""));
static HANDLE: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(b"\"ReceiptHandle\":\""));
static CMQ_HANDLE: LazyLock<Finder<'static>> =
    LazyLock::new(|| Finder::new(b"\"receiptHandle\":\""));
static ID: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(b"\"Id\":"));
static FAULT: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(b"SenderFault"));
static STAMP: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(STAMP_MARK));
static ACKED: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(b"\"acked\":"));
static ERROR: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(b"\"error\":{"));

/// The prefix of CMQ responses, which have status 200 even for errors.
const CMQ_PREFIX: &[u8] = b"{\"code\":";

/// Returns the receipts in a receive response, in order.
pub(crate) fn receipts(body: &[u8], api: Api) -> impl Iterator<Item = &[u8]> {
    let mark = match api {
        Api::Native => &RECEIPT,
        Api::Sqs => &HANDLE,
        Api::Cmq => &CMQ_HANDLE,
    };
    mark.find_iter(body).filter_map(move |at| {
        let rest = &body[at + mark.needle().len()..];
        memchr::memchr(b'"', rest).map(|end| &rest[..end])
    })
}

/// Returns the publish timestamps of the events in a receive response, in order.
pub(crate) fn stamps(body: &[u8]) -> impl Iterator<Item = u64> {
    STAMP.find_iter(body).filter_map(|at| {
        let digits = body.get(at + STAMP_MARK.len()..at + STAMP_MARK.len() + STAMP_DIGITS)?;
        std::str::from_utf8(digits).ok()?.parse().ok()
    })
}

/// Returns the number of accepted receipts in a native ack response.
pub(crate) fn acked(body: &[u8]) -> u64 {
    let Some(at) = ACKED.find(body) else { return 0 };
    let digits = &body[at + ACKED.needle().len()..];
    let digits = digits
        .iter()
        .map_while(|byte| byte.is_ascii_digit().then(|| u64::from(byte - b'0')));
    digits.fold(0, |number, digit| number * 10 + digit)
}

/// Returns the number of successful entries in an SQS `DeleteMessageBatch` response.
pub(crate) fn deleted(body: &[u8]) -> u64 {
    (ID.find_iter(body).count() - FAULT.find_iter(body).count()) as u64
}

/// Returns whether a CMQ response reports success.
pub(crate) fn is_cmq_success(body: &[u8]) -> bool {
    let code = body.strip_prefix(CMQ_PREFIX);
    code.is_some_and(|code| code.starts_with(b"0,"))
}

/// Returns how many of the `events` in a publish request were refused. CMQ refuses all or none.
pub(crate) fn refused(body: &[u8], events: u64) -> u64 {
    if body.starts_with(CMQ_PREFIX) {
        return if is_cmq_success(body) { 0 } else { events };
    }
    let refused = ERROR.find_iter(body).count();
    // XML has the name in both the opening and the closing tag.
    let faults = FAULT.find_iter(body).count();
    let faults = if body.first() == Some(&b'{') {
        faults
    } else {
        faults / 2
    };
    (refused + faults) as u64
}

/// Returns an excerpt of a response for error messages.
pub(crate) fn excerpt(body: &[u8]) -> String {
    let detail = memmem::find(body, b"\"detail\":").map_or(body, |at| &body[at..]);
    String::from_utf8_lossy(detail).chars().take(200).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn search_finds_receipts_and_timestamps() {
        let event = json!({"id": "1", "data": {"at": "00000000000000000042", "pad": "xxx"}});
        let response = json!({"messages": [
            {"receipt": "r.1-a_b", "receive_count": 1, "event": event},
            {"event": event, "receipt": "r.2", "sequence": 9},
        ]});
        let body = response.to_string();
        let found: Vec<&[u8]> = receipts(body.as_bytes(), Api::Native).collect();
        assert_eq!(found, [b"r.1-a_b".as_slice(), b"r.2"]);
        assert_eq!(stamps(body.as_bytes()).collect::<Vec<_>>(), [42, 42]);
        assert_eq!(receipts(br#"{"messages":[]}"#, Api::Native).count(), 0);
        let handle = br#"{"Messages":[{"ReceiptHandle":"r.3","Body":"{}"}]}"#;
        assert!(receipts(handle, Api::Sqs).eq([b"r.3"]));
        let handle = br#"{"code":0,"msgInfoList":[{"msgBody":"","receiptHandle":"r.4"}]}"#;
        assert!(receipts(handle, Api::Cmq).eq([b"r.4"]));
    }

    #[test]
    fn counts_are_read() {
        assert_eq!(acked(br#"{"acked":1000,"failed":[]}"#), 1000);
        assert_eq!(acked(br#"{"code":"x"}"#), 0);
        let deletion =
            br#"{"Successful":[{"Id":"0"},{"Id":"1"}],"Failed":[{"Id":"2","SenderFault":true}]}"#;
        assert_eq!((deleted(deletion), refused(deletion, 3)), (2, 1));
        assert_eq!(
            refused(
                br#"{"messages":[{"id":"1","sequence":2},{"error":{"code":"x"}}]}"#,
                2
            ),
            1
        );
    }

    #[test]
    fn cmq_refuses_all_events_of_a_request_or_none() {
        assert_eq!(refused(br#"{"code":0,"message":"","msgId":"1"}"#, 16), 0);
        assert_eq!(refused(br#"{"code":4440,"message":"(10100)"}"#, 16), 16);
    }
}
