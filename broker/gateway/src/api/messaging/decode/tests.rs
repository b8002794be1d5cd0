//! Whatever the intake stores reads back as the event that it took.
#![allow(clippy::unwrap_used, clippy::needless_pass_by_value)]

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue};
use millrace_model::{Event, limit};
use proptest::prelude::*;

use super::trace::Trace;
use super::{Instructions, Refused, batch, binary, json, structured, traced};
use crate::http::config::HeaderEncoding;

const TRACE: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

fn trace() -> Option<Trace> {
    let mut headers = HeaderMap::new();
    headers.insert("traceparent", HeaderValue::from_static(TRACE));
    headers.insert("tracestate", HeaderValue::from_static("a=\"1\\"));
    Trace::read(&headers)
}

/// Takes an event, and reads back what is stored of it.
fn reads_back(event: Result<Event, Refused>, is_traced: bool) -> Result<(), TestCaseError> {
    let event = event.map_err(|refused| TestCaseError::fail(format!("{refused:?}")))?;
    let instructions = Instructions {
        trace: is_traced.then(trace).flatten(),
        ..Instructions::default()
    };
    let mut taken = traced(event, &instructions).event;
    let stored = taken.stored();
    let back = Event::from_json(stored.clone());
    let mut back = back.map_err(|problems| {
        let stored = String::from_utf8_lossy(&stored);
        TestCaseError::fail(format!("{problems:?} of {stored}"))
    })?;
    (taken.text, back.text) = (None, None);
    prop_assert_eq!(format!("{back:?}"), format!("{taken:?}"));
    if is_traced {
        prop_assert!(back.extension("traceparent").is_some() || back.extensions.len() > 60);
    }
    Ok(())
}

/// A JSON string in which those characters are escaped whose bit is set.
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

/// Names of attributes that an event may have, extensions among them.
fn name() -> impl Strategy<Value = String> {
    prop_oneof![
        Just("traceparent".to_owned()),
        Just("tracestate".to_owned()),
        Just("subject".to_owned()),
        Just("dataschema".to_owned()),
        "x[a-z0-9]{0,12}",
    ]
}

/// The JSON text of a value that a text attribute may have.
fn value() -> impl Strategy<Value = String> {
    prop_oneof![
        Just("null".to_owned()),
        ("[!-!#-\\[\\]-~ü😀]{1,9}", any::<u32>()).prop_map(|(text, mask)| quoted(&text, mask)),
    ]
}

/// JSON texts as data.
fn data() -> impl Strategy<Value = String> {
    prop_oneof![
        "[0-9]{1,30}".prop_map(|digits| format!("1{digits}")),
        "(-0|1e400|1\\.50|-2E-999)",
        ("[ -!#-\\[\\]-~ü😀]{0,9}", any::<u32>()).prop_map(|(text, mask)| quoted(&text, mask)),
        "(\\[ 1 , \\[\\]\\]|\\{ \"a\" : 1 \\}|null|true|\"\\\\\\\\ud800\")",
    ]
}

/// The text of an event with these members, in an order of its own.
fn event() -> impl Strategy<Value = String> {
    let own = proptest::collection::btree_map(name(), (value(), any::<u32>()), 0..70);
    let kind = prop_oneof![Just(""), Just("application/json"), Just("text/plain")];
    (own, kind, proptest::option::of(data()), any::<u32>()).prop_flat_map(
        |(own, kind, data, mask)| {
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
            let own = own.into_iter().take(limit::EXTENSIONS_MAX);
            members.extend(own.map(|(name, (value, mask))| (quoted(&name, mask), value)));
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
    fn structured_mode(text in event(), traced: bool) {
        reads_back(structured(text.into()), traced)?;
    }

    #[test]
    fn batch_mode(texts in proptest::collection::vec(event(), 1..4), traced: bool) {
        let text = format!("\u{feff}[{}]", texts.join(","));
        for event in batch::read(&json::without_bom(text.into()), 100).unwrap() {
            reads_back(event, traced)?;
        }
    }

    #[test]
    fn binary_mode(
        own in proptest::collection::btree_map(name(), "[ -~]{0,9}x", 0..20),
        kind in content_type(), body in body(), traced: bool,
    ) {
        let mut headers = HeaderMap::new();
        for (name, value) in [("specversion", "1.0"), ("id", "1"), ("source", "/s"), ("type", "t")] {
            headers.insert(header(name), HeaderValue::from_static(value));
        }
        for (name, value) in own {
            let value = value.replace(' ', "").replace(['%', '"'], "%25");
            headers.insert(header(&name), value.parse().unwrap());
        }
        headers.insert("content-type", HeaderValue::from_static(kind));
        let event = binary::read(&headers, Bytes::from(body), HeaderEncoding::Percent);
        reads_back(event.map_err(Refused::from), traced)?;
    }
}

fn header(attribute: &str) -> HeaderName {
    format!("ce-{attribute}").parse().unwrap()
}
