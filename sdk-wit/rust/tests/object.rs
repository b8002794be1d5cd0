//! Editing the fields of a JSON object.

use millrace_plugin::{Failure, Object};
use serde::de::IgnoredAny;
use serde_json::Value;

fn object(json: &str) -> Object<'_> {
    let parsed = Object::parse(json.as_bytes()).expect("valid JSON");
    parsed.expect("an object")
}

fn text(object: &Object<'_>) -> String {
    String::from_utf8(object.to_vec()).expect("JSON is UTF-8")
}

#[test]
fn object_fields_keep_their_order_and_text() {
    let mut order = object(r#" { "z" : 1.50 , "s":0, "\u00e9": [ 1E3 ] } "#);
    assert_eq!(order.raw("é"), Some("[ 1E3 ]"));
    assert!(order.remove("s"));
    assert!(!order.remove("s"));
    assert_eq!(text(&order), r#"{"z":1.50,"\u00e9":[ 1E3 ]}"#);
}

#[test]
fn object_edits_leave_no_old_value_under_a_repeated_name() {
    let mut order = object(r#"{"s":1,"id":2,"\u0073":3}"#);
    assert_eq!(order.raw("s"), Some("3"));

    let mut masked = order.clone();
    masked.set("s", "***").expect("a JSON value");
    masked.set("a\"b", &[1]).expect("a JSON value");
    assert_eq!(text(&masked), r#"{"s":"***","id":2,"a\"b":[1]}"#);

    order.remove("s");
    assert_eq!(text(&order), r#"{"id":2}"#);
    order.remove("id");
    assert_eq!(text(&order), "{}");
}

#[test]
fn object_parsing_rejects_invalid_data_with_its_cause() {
    let cases: [(&[u8], &str); 4] = [
        (b"", "EOF"),
        (br#"{"a":1,}"#, "column 8"),
        (b"{\"a\":\"\xff\"}", "utf-8"),
        (br#"{"\ud800":1}"#, "lone surrogate"),
    ];
    for (json, cause) in cases {
        let Err(Failure::Reject(reason)) = Object::parse(json) else {
            unreachable!("{} is accepted", json.escape_ascii());
        };
        assert_eq!(reason.code, "invalid_data");
        assert!(reason.detail.contains(cause), "{}", reason.detail);
    }
}

#[test]
fn object_parsing_agrees_with_serde_json() {
    let tokens = [
        "{", "}", r#""é":"#, r#""a""#, ":", ",", "1", " ", "[]", "\"",
    ];

    // The digits of each number select one sequence of up to five tokens.
    for length in 0..=5 {
        for number in 0..tokens.len().pow(length) {
            let token = |place| tokens[number / tokens.len().pow(place) % tokens.len()];
            let tail: String = (0..length).map(token).collect();
            assert_agreement(&tail);
            assert_agreement(&format!(r#"{{"a":0{tail}"#));
        }
    }
}

fn assert_agreement(json: &str) {
    let parsed = Object::parse(json.as_bytes());
    let is_json = serde_json::from_str::<IgnoredAny>(json).is_ok();
    assert_eq!(parsed.is_ok(), is_json, "{json}");

    if let Ok(parsed) = parsed {
        let value: Value = serde_json::from_str(json).expect("valid JSON");
        let written = parsed.map(|object| serde_json::from_slice(&object.to_vec()).expect("JSON"));
        assert_eq!(written, Some(value).filter(Value::is_object), "{json}");
    }
}
