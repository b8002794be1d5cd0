//! Property tests: the stored form of a decoded event parses back to the same event.
#![allow(clippy::unwrap_used, clippy::needless_pass_by_value)]

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue};
use millrace_model::{Event, limit};
use proptest::prelude::*;

use super::trace::Trace;
use super::{PublishHeaders, Refused, batch, binary, json, structured, with_trace};
use crate::http::config::HeaderEncoding;

const TRACE: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

fn trace() -> Option<Trace> {
    let mut headers = HeaderMap::new();
    headers.insert("traceparent", HeaderValue::from_static(TRACE));
    headers.insert("tracestate", HeaderValue::from_static("a=\"1\\"));
    Trace::read(&headers)
}

/// Asserts that the event was accepted, and that its stored form parses back to it.
fn assert_round_trip(event: Result<Event, Refused>, is_traced: bool) -> Result<(), TestCaseError> {
    let event = event.map_err(|refused| TestCaseError::fail(format!("{refused:?}")))?;
    let publish_headers = PublishHeaders {
        trace: is_traced.then(trace).flatten(),
        ..PublishHeaders::default()
    };
    let mut accepted = with_trace(event, &publish_headers).event;
    let stored = accepted.stored();
    let parsed = Event::from_json(stored.clone());
    let mut parsed = parsed.map_err(|problems| {
        let stored = String::from_utf8_lossy(&stored);
        TestCaseError::fail(format!("{problems:?} of {stored}"))
    })?;
    (accepted.text, parsed.text) = (None, None);
    prop_assert_eq!(format!("{parsed:?}"), format!("{accepted:?}"));
    if is_traced {
        prop_assert!(parsed.extension("traceparent").is_some() || parsed.extensions.len() > 60);
    }
    Ok(())
}

/// Quotes `text` as a JSON string, and escapes each character whose bit in `escaped` is set.
fn quoted(text: &str, escaped: u32) -> String {
    let mut quoted = String::from("\"");
    for (at, character) in text.chars().enumerate() {
        if escaped >> (at % 32) & 1 == 1 && character.is_ascii() {
            quoted.push_str(&format!("\\u{:04X}", u32::from(character)));
        } else {
            quoted.push(character);
        }
    }
    quoted.push('"');
    quoted
}

/// Generates names of optional attributes and extensions.
fn name() -> impl Strategy<Value = String> {
    prop_oneof![
        Just("traceparent".to_owned()),
        Just("tracestate".to_owned()),
        Just("subject".to_owned()),
        Just("dataschema".to_owned()),
        "x[a-z0-9]{0,12}",
    ]
}

/// Generates the JSON text of a string attribute's value.
fn value() -> impl Strategy<Value = String> {
    prop_oneof![
        Just("null".to_owned()),
        ("[!-!#-\\[\\]-~ü😀]{1,9}", any::<u32>()).prop_map(|(text, mask)| quoted(&text, mask)),
    ]
}

/// Generates the JSON text of an event's data.
fn data() -> impl Strategy<Value = String> {
    prop_oneof![
        "[0-9]{1,30}".prop_map(|digits| format!("1{digits}")),
        "(-0|1e400|1\\.50|-2E-999)",
        ("[ -!#-\\[\\]-~ü😀]{0,9}", any::<u32>()).prop_map(|(text, mask)| quoted(&text, mask)),
        "(\\[ 1 , \\[\\]\\]|\\{ \"a\" : 1 \\}|null|true|\"\\\\\\\\ud800\")",
    ]
}

/// Generates the JSON text of an event, with its members in random order.
fn event() -> impl Strategy<Value = String> {
    let attributes = proptest::collection::btree_map(name(), (value(), any::<u32>()), 0..70);
    let kind = prop_oneof![Just(""), Just("application/json"), Just("text/plain")];
    (attributes, kind, proptest::option::of(data()), any::<u32>()).prop_flat_map(
        |(attributes, kind, data, mask)| {
            let required = [
                ("specversion", "1.0"),
                ("id", "1"),
                ("source", "/s"),
                ("type", "t"),
            ];
            let mut members: Vec<_> = required
                .iter()
                .map(|(name, value)| (quoted(name, mask), quoted(value, !mask)))
                .collect();
            let attributes = attributes.into_iter().take(limit::EXTENSIONS_MAX);
            members.extend(attributes.map(|(name, (value, mask))| (quoted(&name, mask), value)));
            if !kind.is_empty() {
                members.push((quoted("datacontenttype", mask), quoted(kind, 0)));
            }
            if let Some(data) = data.filter(|data| kind != "text/plain" || !data.contains("ud800"))
            {
                members.push((quoted("data", mask), data));
            }
            Just(members).prop_shuffle().prop_map(|members| {
                let members: Vec<_> = members
                    .iter()
                    .map(|(name, value)| format!(" {name} :{value}"))
                    .collect();
                format!(" {{{} }}\n", members.join(","))
            })
        },
    )
}

fn body() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        any::<Vec<u8>>(),
        data().prop_map(|text| format!("\u{feff} {text}\n").into_bytes()),
        data().prop_map(String::into_bytes),
        any::<String>().prop_map(String::into_bytes),
    ]
}

fn content_type() -> impl Strategy<Value = &'static str> {
    prop_oneof![
        Just("application/json"),
        Just("text/plain;\tcharset=utf-8"),
        Just("application/xml"),
        Just("text/plain; charset=latin1"),
        Just("image/png"),
        Just("application/vnd.x+json"),
    ]
}

proptest! {
    #[test]
    fn structured_mode(text in event(), is_traced: bool) {
        assert_round_trip(structured(text.into()), is_traced)?;
    }

    #[test]
    fn batch_mode(texts in proptest::collection::vec(event(), 1..4), is_traced: bool) {
        let text = format!("\u{feff}[{}]", texts.join(","));
        for event in batch::read(&json::without_bom(text.into()), 100).unwrap() {
            assert_round_trip(event, is_traced)?;
        }
    }

    #[test]
    fn binary_mode(
        attributes in proptest::collection::btree_map(name(), "[ -~]{0,9}x", 0..20),
        kind in content_type(), body in body(), is_traced: bool,
    ) {
        let mut headers = HeaderMap::new();
        for (name, value) in [("specversion", "1.0"), ("id", "1"), ("source", "/s"), ("type", "t")] {
            headers.insert(header(name), HeaderValue::from_static(value));
        }
        for (name, value) in attributes {
            let value = value.replace(' ', "").replace(['%', '"'], "%25");
            headers.insert(header(&name), value.parse().unwrap());
        }
        headers.insert("content-type", HeaderValue::from_static(kind));
        let event = binary::read(&headers, Bytes::from(body), HeaderEncoding::Percent);
        assert_round_trip(event.map_err(Refused::from), is_traced)?;
    }
}

fn header(attribute: &str) -> HeaderName {
    format!("ce-{attribute}").parse().unwrap()
}
