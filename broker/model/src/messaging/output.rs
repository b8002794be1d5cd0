//! The equality of two plugin versions' outputs, shared by backtests, drift and redos.
//!
//! The outputs for an event are a multiset of (queue or topic, content, delay). Their order does
//! not matter, and repeats count. The content is the event's attributes as text, and its data as a
//! JSON value or else as bytes. It excludes the id, which only encodes an output's position, and an
//! SNS envelope, which the subscription adds.

mod canonical;

use std::cell::OnceCell;

use crate::base::digest::{self, Digest};
use crate::base::id::{QueueId, TopicId};
use crate::event::{Data, Event};
use crate::{depth, limit};

/// Stands for the content of an event that was left untouched, which need not be hashed.
pub const UNTOUCHED: u64 = 0;

/// The destination of an output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Destination {
    /// Into a queue.
    Queue(QueueId),
    /// On to a topic.
    Topic(TopicId),
}

/// One output of a plugin at one destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Output {
    /// Where it goes.
    pub to: Destination,
    /// Its [`content`], or [`UNTOUCHED`].
    pub content: u64,
    /// The delay that the plugin asked for, in milliseconds.
    pub delay_ms: Option<u64>,
    /// Its [`byte_hash`], or [`UNTOUCHED`]. Only for comparison with records of format 1.
    pub byte_hash: u64,
}

/// The input event of the outputs. It is hashed lazily, at most once.
#[derive(Debug)]
pub struct Original<'e> {
    event: &'e Event,
    content: OnceCell<u64>,
}

impl<'e> Original<'e> {
    /// Wraps the event.
    #[must_use]
    pub fn new(event: &'e Event) -> Self {
        let content = OnceCell::new();
        Self { event, content }
    }

    /// Replaces [`UNTOUCHED`] by the content of the event.
    #[must_use]
    pub fn resolve(&self, hash: u64) -> u64 {
        match hash {
            UNTOUCHED => *self.content.get_or_init(|| content(self.event)),
            hash => hash,
        }
    }

    /// Whether two contents are the same.
    #[must_use]
    pub fn is_same_content(&self, one: u64, other: u64) -> bool {
        one == other || self.resolve(one) == self.resolve(other)
    }

    /// Whether two versions have the same outputs for the event.
    #[must_use]
    pub fn is_same(&self, one: &[Output], other: &[Output]) -> bool {
        let sorted = |outputs: &[Output]| {
            let key = |output: &Output| (output.to, self.resolve(output.content), output.delay_ms);
            let mut keys: Vec<_> = outputs.iter().map(key).collect();
            keys.sort_unstable();
            keys
        };
        one == other || (one.len() == other.len() && sorted(one) == sorted(other))
    }
}

/// The hash of an event's content. Never [`UNTOUCHED`]. Topics store it, so changing it needs a
/// format feature.
#[must_use]
pub fn content(event: &Event) -> u64 {
    let data = event.data.bytes();
    let mut form = canonical::Writer::with_capacity(data.len() + 256);
    form.text(event.source.as_bytes());
    form.text(event.kind.as_bytes());
    let optional = [
        &event.subject,
        &event.time,
        &event.content_type,
        &event.schema,
    ];
    for attribute in optional {
        match attribute {
            Some(value) => form.text(value.as_bytes()),
            None => form.json(b"null"),
        }
    }
    let extensions = event.extensions.iter();
    form.object(extensions.map(|(name, value)| (name.as_str(), value.text())));
    if has_json(event, &data) {
        form.json(&data);
    } else {
        form.bytes(&data);
    }
    byte_hash(form.as_bytes())
}

/// A hash of bytes, which is never [`UNTOUCHED`]. At format 1, topics store that of an output's
/// stored form.
#[must_use]
pub fn byte_hash(bytes: &[u8]) -> u64 {
    let Digest(digest) = digest::of(bytes);
    u64::from_le_bytes(std::array::from_fn(|at| digest[at])).max(1)
}

/// Whether the data is JSON, or would become JSON if a plugin returned it.
fn has_json(event: &Event, data: &[u8]) -> bool {
    let parses = |text| serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok();
    matches!(event.data, Data::Json(_))
        || ((event.content_type.is_none() || event.says_json())
            && !depth::is_deeper(data, limit::DATA_LEVELS_MAX)
            && std::str::from_utf8(data).is_ok_and(parses))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(members: &str) -> Event {
        let text = format!(r#"{{"specversion":"1.0","source":"/s","type":"t",{members}}}"#);
        Event::from_json(text.into()).expect("an event")
    }

    fn of_data(json: &str) -> u64 {
        content(&event(&format!(r#""id":"1","data":{json}"#)))
    }

    #[test]
    fn json_data_is_compared_as_a_value() {
        let long = "x".repeat(3_000);
        let nested = [
            format!(r#"{{"o":{{"b":"{long}","a":1}},"n":2}}"#),
            format!(r#"{{"n":2,"o":{{"a":1,"b":"{long}"}}}}"#),
        ];
        for (one, other) in [
            (
                r#"{"a":1,"b":[true,null]}"#,
                r#"{ "b" : [true, null], "a": 1 }"#,
            ),
            (r#""\u00e9\/\n\ud83d\ude00""#, r#""é/\u000A😀""#),
            (r#"{"\u0061":1}"#, r#"{"a":1}"#),
            (r#"{"a":1,"b":0,"a":2}"#, r#"{"a":2,"b":0}"#),
            ("[10.10,1e2,-0.0,0.05]", "[10.1,100,0,5E-2]"),
            ("123456789012345678901", "1.23456789012345678901e+20"),
            (&nested[0], &nested[1]),
        ] {
            assert_eq!(of_data(one), of_data(other), "{one} {other}");
        }
        let different = [
            "123456789012345678901",
            "123456789012345678902",
            "1e400",
            "1e401",
            "1e99999999999999999999",
            "1e99999999999999999998",
            "1",
            "-1",
            "10",
            "0.1",
            "101",
            "11",
            r#""1""#,
            r#""\ud83d""#,
            r#""\ud83e""#,
            "[1,2]",
            "[2,1]",
            "[[1],2]",
            "[[1,2]]",
            r#"["a","b"]"#,
            r#"["ab"]"#,
            r#"{"a":"b"}"#,
            r#"{"b":"a"}"#,
            r#"{"a":{"b":1},"c":2}"#,
            r#"{"a":{"b":1,"c":2}}"#,
            "{}",
            "[]",
            &nested[0],
            &nested[0].replace(":1", ":3"),
        ];
        let hashes = std::collections::BTreeSet::from(different.map(of_data));
        assert_eq!(hashes.len(), different.len());
    }

    #[test]
    fn attributes_are_compared_as_text_and_without_the_id() {
        let of = |members| content(&event(members));
        let one = of(r#""id":"1","a":5,"b":"x","data":{}"#);
        assert_eq!(one, of(r#""id":"2","b":"x","a":"5","data":{}"#));
        assert_eq!(one, of(r#""id":"1","a":5,"b":"x","data_base64":"eyB9""#));
        assert_ne!(one, of(r#""id":"1","a":5,"data":{}"#));
        assert_ne!(one, of(r#""id":"1","a":5,"subject":"x","data":{}"#));
        let text = r#""id":"1","datacontenttype":"text/plain","#;
        let of = |data| content(&event(&format!("{text}{data}")));
        assert_eq!(of(r#""data":"{}""#), of(r#""data_base64":"e30=""#));
        assert_ne!(of(r#""data":"{}""#), of(r#""data":"{ }""#));
    }

    #[test]
    fn the_hashed_form_is_stable() {
        let event = event(r#""id":"1","x":1,"data":{"b":[1.50,"\n"],"a":true}"#);
        let form = b"\"/s\xff\"t\xffnnnn{\"x\xff\"1\xff}\
            {\"a\xfft\"b\xff[#15\xff\xff\xff\xff\xff\xff\xff\xff\xff\"\n\xff]}";
        assert_eq!(content(&event), byte_hash(form));
    }

    #[test]
    fn members_are_sorted_by_the_bytes_of_their_form() {
        let data = r#"{"":0,"customer":0,"a":0,"customer_b":0,"ab":0,"customer_a":0}"#;
        let form = b"\"/s\xff\"t\xffnnnn{}{\"ab\xff0\"a\xff0\
            \"customer_a\xff0\"customer_b\xff0\"customer\xff0\"\xff0}";
        assert_eq!(of_data(data), byte_hash(form));
    }

    #[test]
    fn outputs_are_a_multiset() {
        let event = event(r#""id":"1","data":1"#);
        let original = Original::new(&event);
        let output = |queue, content, delay_ms| Output {
            to: Destination::Queue(QueueId(queue)),
            content,
            delay_ms,
            byte_hash: content,
        };
        let (a, b) = (output(1, UNTOUCHED, None), output(2, 7, None));
        assert!(original.is_same(&[a, b], &[b, a]));
        assert!(original.is_same(&[a], &[output(1, content(&event), None)]));
        assert!(!original.is_same(&[a, a, b], &[a, b, b]));
        assert!(!original.is_same(&[a], &[a, a]));
        assert!(!original.is_same(&[a], &[output(1, UNTOUCHED, Some(1))]));
        assert!(!original.is_same(&[a], &[output(2, UNTOUCHED, None)]));
    }
}
