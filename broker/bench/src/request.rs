//! Builds HTTP requests as raw bytes. A request is built once, and only its timestamps and keys are
//! overwritten before each send.

use std::fmt::Write as _;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::UNIX_EPOCH;

use memchr::memmem;

use crate::credentials;

/// The text before the publish timestamp in an event's data.
pub(crate) const STAMP_MARK: &[u8] = b"\"at\":\"";
/// The width of a timestamp, which is zero-padded nanoseconds since the start of the run.
pub(crate) const STAMP_DIGITS: usize = 20;

/// The text before the digits of an event's key.
const KEY_MARK: &[u8] = b"\"partitionkey\":\"";
const KEY_DIGITS: usize = 6;

/// Starts at the time in nanoseconds, so that no earlier run has used a key.
static NEXT_IDEMPOTENCY_KEY: LazyLock<AtomicU64> = LazyLock::new(|| {
    let now = UNIX_EPOCH.elapsed().unwrap_or_default();
    AtomicU64::new(u64::try_from(now.as_nanos()).unwrap_or(0))
});

/// The events of one publish.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Events {
    /// The number of events.
    pub(crate) batch: usize,
    /// The size of each event's data.
    pub(crate) bytes: usize,
    /// Whether the data has many small fields.
    pub(crate) is_structured: bool,
    /// The number of distinct keys, if the events have keys.
    pub(crate) keys: Option<u64>,
    /// Whether the request has an `Idempotency-Key`.
    pub(crate) has_idempotency_key: bool,
    /// The number of extension attributes, named `a1`, `a2` and so on.
    pub(crate) attributes: u32,
}

/// The parameters of each receive.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ReceiveOptions {
    pub(crate) max: usize,
    pub(crate) max_per_key: Option<u32>,
    pub(crate) wait_seconds: u64,
    pub(crate) accepts_gzip: bool,
}

/// A complete HTTP request, with the offsets of the parts that change between sends.
#[derive(Debug, Clone)]
pub(crate) struct Request {
    bytes: Vec<u8>,
    stamp_offsets: Vec<usize>,
    key_offsets: Vec<usize>,
    /// The number of distinct keys. Events take them in turn.
    keys: u64,
    next_key: u64,
    /// The number of events that this request and its clones have sent, if they share their turns.
    shared_turn: Option<Arc<AtomicU64>>,
    idempotency_key_offset: Option<usize>,
}

impl Request {
    pub(crate) fn post(authority: &str, path: &str, content_type: &str, body: &[u8]) -> Self {
        let mut bytes = Vec::with_capacity(256 + body.len());
        write_post(&mut bytes, authority, path, content_type, body);
        let offsets_after = |mark: &[u8]| {
            let matches = memmem::find_iter(&bytes, mark);
            matches.map(|at| at + mark.len()).collect()
        };
        let stamp_offsets = offsets_after(STAMP_MARK);
        let key_offsets = offsets_after(KEY_MARK);
        Self {
            bytes,
            stamp_offsets,
            key_offsets,
            keys: 1,
            next_key: 0,
            shared_turn: None,
            idempotency_key_offset: None,
        }
    }

    /// Builds a publish request. A single event without extra attributes is sent as a plain body,
    /// and all others in CloudEvents batch mode.
    pub(crate) fn publish(authority: &str, path: &str, events: Events) -> Self {
        let mut request = Self::with_events(authority, path, events);
        if events.has_idempotency_key {
            let header = format!("\r\nidempotency-key: {:0STAMP_DIGITS$}", 0);
            let at = add_header(&mut request.bytes, &header);
            for offset in request
                .stamp_offsets
                .iter_mut()
                .chain(&mut request.key_offsets)
            {
                *offset += header.len();
            }
            request.idempotency_key_offset = Some(at + header.len() - STAMP_DIGITS);
        }
        request
    }

    fn with_events(authority: &str, path: &str, events: Events) -> Self {
        let Events {
            batch,
            keys,
            attributes,
            ..
        } = events;
        let data = events.data();
        if batch == 1 && keys.is_none() && attributes == 0 {
            return Self::post(authority, path, "application/json", data.as_bytes());
        }

        let mut extensions = String::new();
        if keys.is_some() {
            let _ = write!(extensions, "\"partitionkey\":\"{:0KEY_DIGITS$}\",", 0);
        }
        for number in 1..=attributes {
            let _ = write!(extensions, "\"a{number}\":\"value-{number}\",");
        }

        let mut body = String::from("[");
        for ordinal in 0..batch {
            let comma = if ordinal == 0 { "" } else { "," };
            let _ = write!(
                body,
                "{comma}{{\"specversion\":\"1.0\",\"id\":\"{ordinal}\",\
                 \"source\":\"/millrace/bench\",\"type\":\"millrace.bench\",\
                 {extensions}\"datacontenttype\":\"application/json\",\"data\":{data}}}"
            );
        }
        body.push(']');

        let media_type = "application/cloudevents-batch+json";
        Self {
            keys: keys.unwrap_or(1),
            ..Self::post(authority, path, media_type, body.as_bytes())
        }
    }

    /// Makes all later clones take the keys in turn together, instead of each on its own. Returns
    /// the count of their events.
    pub(crate) fn share_turns(&mut self) -> Arc<AtomicU64> {
        self.shared_turn.get_or_insert_default().clone()
    }

    /// Writes consecutive numbers in place of the timestamps, and the next keys. Returns the bytes.
    pub(crate) fn with_numbers(&mut self, first: u64) -> &[u8] {
        for (number, at) in (first..).zip(&self.stamp_offsets) {
            write_digits(&mut self.bytes[*at..*at + STAMP_DIGITS], number);
        }
        self.with_next_keys()
    }

    /// Writes the time and the next keys into the request, and returns its bytes.
    pub(crate) fn with_timestamp(&mut self, nanoseconds: u64) -> &[u8] {
        for at in &self.stamp_offsets {
            write_digits(&mut self.bytes[*at..*at + STAMP_DIGITS], nanoseconds);
        }
        self.with_next_keys()
    }

    /// Writes the next keys into the request, and returns its bytes.
    pub(crate) fn with_next_keys(&mut self) -> &[u8] {
        if let Some(turn) = &self.shared_turn {
            let events = self.key_offsets.len() as u64;
            self.next_key = turn.fetch_add(events, Ordering::Relaxed) % self.keys;
        }
        for at in &self.key_offsets {
            write_digits(&mut self.bytes[*at..*at + KEY_DIGITS], self.next_key);
            self.next_key = (self.next_key + 1) % self.keys;
        }
        if let Some(at) = self.idempotency_key_offset {
            let key = NEXT_IDEMPOTENCY_KEY.fetch_add(1, Ordering::Relaxed);
            write_digits(&mut self.bytes[at..at + STAMP_DIGITS], key);
        }
        &self.bytes
    }
}

/// Returns the `partitionkey` with this number.
pub(crate) fn key(number: usize) -> String {
    format!("{number:0KEY_DIGITS$}")
}

fn write_digits(digits: &mut [u8], mut number: u64) {
    for digit in digits.iter_mut().rev() {
        *digit = b'0' + u8::try_from(number % 10).unwrap_or(0);
        number /= 10;
    }
}

/// Appends a whole `POST`, head and body.
pub(crate) fn write_post(
    bytes: &mut Vec<u8>,
    authority: &str,
    path: &str,
    content_type: &str,
    body: &[u8],
) {
    let head = format!(
        "POST {path} HTTP/1.1\r\nhost: {authority}\r\n{}content-type: {content_type}\r\n\
         content-length: {}\r\n\r\n",
        credentials::header_lines(authority, path, content_type, body),
        body.len()
    );
    bytes.extend_from_slice(head.as_bytes());
    bytes.extend_from_slice(body);
}

/// Inserts a header, which starts with a line break, after the request line. Returns its position.
pub(crate) fn add_header(request: &mut Vec<u8>, header: &str) -> usize {
    let at = memmem::find(request, b"\r\n").expect("every request starts with a request line");
    request.splice(at..at, header.bytes());
    at
}

/// The members of a structured event. Those that fit its size are included.
const ORDER_MEMBERS: [&str; 5] = [
    r#""id":10482,"total":249.9,"#,
    r#""status":"paid","currency":"EUR","gift":false,"tags":["web","returning"],"#,
    r#""customer":{"id":90211,"name":"Test Customer","email":"test@example.com"},"#,
    r#""shipping":{"method":"express","street":"1 Example Street","zip":"10115"},"#,
    r#""created":"2026-01-01T12:00:00Z","#,
];

/// Line items fill the rest of a structured event.
const ORDER_ITEM: &str =
    r#"{"sku":"SKU-0042","name":"Example product","quantity":2,"price":19.99}"#;

impl Events {
    /// Returns an event's data: a JSON object of exactly `bytes` (at least 64) bytes, with a zero
    /// timestamp.
    pub(crate) fn data(self) -> String {
        let mut data = format!("{{\"at\":\"{:0STAMP_DIGITS$}\",", 0);
        let free_bytes = |data: &str| self.bytes.saturating_sub(data.len() + r#""pad":""}"#.len());
        if self.is_structured {
            for members in ORDER_MEMBERS {
                if members.len() <= free_bytes(&data) {
                    data.push_str(members);
                }
            }
            let count =
                free_bytes(&data).saturating_sub(r#""items":[],"#.len()) / (ORDER_ITEM.len() + 1);
            if count > 0 {
                let _ = write!(data, "\"items\":[{}],", vec![ORDER_ITEM; count].join(","));
            }
        }
        let pad = "x".repeat(free_bytes(&data));
        format!("{data}\"pad\":\"{pad}\"}}")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn data_is_json_of_the_requested_size() {
        for bytes in [64, 200, 1024, 100_000] {
            for is_structured in [false, true] {
                let events = Events {
                    batch: 1,
                    bytes,
                    is_structured,
                    ..Events::default()
                };
                let data = events.data();
                assert_eq!(data.len(), bytes);
                let data: Value = serde_json::from_str(&data).expect("JSON");
                assert_eq!(data["total"].is_number(), is_structured, "{data}");
            }
        }
    }

    #[test]
    fn clones_that_share_turns_continue_with_the_next_key() {
        let events = Events {
            batch: 2,
            bytes: 64,
            keys: Some(3),
            ..Events::default()
        };
        let mut first = Request::publish("h:1", "/p", events);
        let sent = first.share_turns();
        let mut second = first.clone();

        first.with_next_keys();
        let text = String::from_utf8_lossy(second.with_numbers(7));
        let (_, body) = text.split_once("\r\n\r\n").expect("a head and a body");
        let batch: Value = serde_json::from_str(body).expect("a batch");

        assert_eq!(batch[0]["partitionkey"], key(2));
        assert_eq!(batch[1]["partitionkey"], key(0));
        assert_eq!(batch[1]["data"]["at"], "00000000000000000008");
        assert_eq!(sent.load(Ordering::Relaxed), 4);
    }

    #[test]
    fn every_event_of_a_batch_is_stamped() {
        let events = Events {
            batch: 3,
            bytes: 64,
            is_structured: false,
            keys: Some(2),
            has_idempotency_key: true,
            attributes: 2,
        };
        let mut request = Request::publish("h:1", "/p", events);
        let text = String::from_utf8(request.with_timestamp(987_654_321).to_vec()).expect("text");
        let (head, body) = text.split_once("\r\n\r\n").expect("a head and a body");
        assert!(
            head.contains(&format!("content-length: {}", body.len())),
            "{head}"
        );
        let key = head.lines().nth(1).expect("a header");
        assert!(key.starts_with("idempotency-key: "), "{head}");
        assert!(memmem::find(request.clone().with_next_keys(), key.as_bytes()).is_none());
        let events: Vec<Value> = serde_json::from_str(body).expect("a batch");
        assert_eq!(events.len(), 3);
        assert!(
            events
                .iter()
                .all(|event| event["data"]["at"] == "00000000000987654321"),
            "{body}"
        );
        assert_eq!(events[1]["a2"], "value-2");
        let keys = events.iter().map(|event| &event["partitionkey"]);
        assert!(keys.eq(["000000", "000001", "000000"]), "{body}");
    }
}
