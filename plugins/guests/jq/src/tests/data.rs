//! The forms of data.

use millrace_plugin::testing::TestEvent;
use millrace_plugin::{Failure, Output};

use super::{check, replaced, run, typed};
use crate::value::Value;

#[test]
fn an_output_that_is_identical_to_the_input_keeps_its_bytes() {
    let data = r#" { "a": 1.0, "b": ["\u0041"] } "#;
    check(&[
        (".", data, "same"),
        ("{a, b: [.b[]]}", data, "same"),
        ("{b, a}", data, r#"{"b":["\u0041"],"a":1.0}"#),
        (".a = 1", data, r#"{"a":1,"b":["\u0041"]}"#),
    ]);
}

#[test]
fn text_is_a_string_and_the_media_type_follows_the_output() {
    let text = || typed("text/plain", b"[1] a");
    let as_json = replaced(r#"["[1]","a"]"#).set("datacontenttype", "application/json");
    assert_eq!(run(".", text()), Ok(vec![Output::same()]));
    assert_eq!(run("ascii_upcase", text()), Ok(vec![replaced("[1] A")]));
    assert_eq!(run(r#"split(" ")"#, text()), Ok(vec![as_json]));
    let json = || typed("application/vnd.order+JSON; v=1", br#""a""#);
    let as_text = replaced("a").set("datacontenttype", "text/csv");
    assert_eq!(run(". + .", json()), Ok(vec![replaced(r#""aa""#)]));
    assert_eq!(
        run(r#"set_attr("datacontenttype"; "text/csv")"#, json()),
        Ok(vec![as_text])
    );
}

#[test]
fn data_without_a_media_type_is_json_if_it_parses() {
    let untyped = |body: &[u8]| TestEvent::new("order").body(body);
    assert_eq!(
        run("type", untyped(b"[]")),
        Ok(vec![replaced(r#""array""#)])
    );
    assert_eq!(
        run("type", untyped(b"[")),
        Ok(vec![replaced(r#""string""#)])
    );
}

#[test]
fn missing_data_is_null() {
    assert_eq!(run(".", TestEvent::new("order")), Ok(vec![Output::same()]));
    assert_eq!(
        run("[.]", TestEvent::new("order")),
        Ok(vec![replaced("[null]")])
    );
}

#[test]
fn binary_data_is_routed_but_never_corrupted() {
    let image = || typed("image/png", b"\x89PNG");
    assert_eq!(run(r#"to("a")"#, image()), Ok(vec![Output::same().to("a")]));
    for (expression, event) in [
        (r#". + "x""#, image()),
        (".", typed("application/json", b"{")),
    ] {
        let failure = run(expression, event);
        assert!(matches!(failure, Err(Failure::Reject(it)) if it.code == "invalid_data"));
    }
}

/// Replaces, inserts and removes each byte of a document, and compares with serde_json.
#[test]
fn the_parser_agrees_with_serde_json() {
    let document = br#"{"k":[1,-2.5e+3,{"long key\n\u00e9":[[],{}] ,"t":true},null],"k2": "0123456789abcdef","f":false}"#;
    let mut valid = 0;
    for at in 0..document.len() {
        for byte in b"\"\\{}[],:0-.e \n\x01!#x\x7f" {
            for (removed, inserted) in [(1, &[*byte][..]), (0, &[*byte]), (1, &[])] {
                let changed = [&document[..at], inserted, &document[at + removed..]].concat();
                let changed = String::from_utf8(changed).expect("ASCII");
                let parse = |json: &str| serde_json::from_str::<serde_json::Value>(json).ok();
                let value = Value::parse(&changed);
                let expanded = value.as_ref().map(|it| it.to_json(usize::MAX));
                let copied = value.and_then(|it| it.to_data(usize::MAX).ok());
                let expected = parse(&changed);
                let members = Value::parse_members(changed.trim_ascii().as_bytes(), &["k2".into()]);
                assert_eq!(members.is_some(), expected.is_some(), "{changed}");
                valid += usize::from(expected.is_some());
                for written in [expanded, copied] {
                    assert_eq!(
                        written.map(|it| parse(&it)),
                        expected.clone().map(Some),
                        "{changed}"
                    );
                }
            }
        }
    }
    assert!(valid > 1000, "{valid}");
}
