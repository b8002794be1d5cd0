#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use serde_json::json;

use super::*;

/// A table in which each value is its key.
fn table_of<'k>(keys: impl IntoIterator<Item = &'k str>) -> LookupTable {
    let lines = keys
        .into_iter()
        .map(|key| format!("{}\n", json!({"key": key, "value": key})));
    LookupTable::from_lines(lines.collect::<String>().as_bytes(), false).unwrap()
}

fn floor(table: &LookupTable, key: &str) -> Option<String> {
    let value = table.floor(key.as_bytes())?;
    Some(serde_json::from_slice(value).unwrap())
}

fn error(lines: &str, is_secret: bool) -> String {
    let result = LookupTable::from_lines(lines.as_bytes(), is_secret);
    result.unwrap_err().to_string()
}

#[test]
fn the_order_and_spacing_of_lines_do_not_change_a_table() {
    let clean = "{\"key\":\"a\",\"value\":{\"z\":1.50,\"y\":12345678901234567890123}}\n\
                 {\"key\":\"b\",\"value\":null}\n";
    let untidy = "\u{feff}{\"value\": null, \"key\": \"\\u0062\"}\r\n\r\n\
                  {\"key\": \"a\", \"value\": {\"z\": 1.50, \"y\": 12345678901234567890123}}";

    let table = LookupTable::from_lines(untidy.as_bytes(), false).unwrap();
    assert_eq!(String::from_utf8(table.to_lines()).unwrap(), clean);
    let other = LookupTable::from_lines(clean.as_bytes(), false).unwrap();
    assert_eq!(table.into_bytes(), other.into_bytes());
}

#[test]
fn the_stored_form_stays_the_same() {
    let stored = b"\x01\x01\x02\0\0\0\x1a\0\0\0\x1b\0\0\0\x1e\0\0\0\x20\0\0\0\x24\0\0\0\
                   9\"9\"10\"10\"";
    assert_eq!(table_of(["10", "9"]).into_bytes(), stored[..]);

    for length in 0..stored.len() {
        assert!(LookupTable::open(Bytes::from_static(&stored[..length])).is_none());
    }
    let table = LookupTable::open(Bytes::from_static(stored)).unwrap();
    assert_eq!(table.get(b"10"), Some(&b"\"10\""[..]));
}

#[test]
fn a_key_must_match_exactly_even_if_it_is_a_number() {
    let table = table_of(["007", "7", "7.0", "8"]);

    for key in ["007", "7", "7.0"] {
        assert_eq!(
            table.get(key.as_bytes()),
            Some(format!("\"{key}\"").as_bytes())
        );
    }
    for key in ["07", "", "seven", "9"] {
        assert_eq!(table.get(key.as_bytes()), None, "{key}");
    }
}

#[test]
fn ranges_of_numbers_are_compared_by_value() {
    let table = table_of(["100", "-2.5", "9", "0", "18446744073709551617"]);

    for (key, expected) in [
        ("-3", None),
        ("-2.50", Some("-2.5")),
        ("-0.1", Some("-2.5")),
        ("-0", Some("0")),
        ("10", Some("9")),
        ("99.99", Some("9")),
        ("0100", Some("100")),
        ("18446744073709551616", Some("100")),
        ("18446744073709551617", Some("18446744073709551617")),
        ("1e3", None),
        ("1.", None),
    ] {
        assert_eq!(floor(&table, key).as_deref(), expected, "{key}");
    }
}

#[test]
fn an_invalid_line_is_named_and_never_quoted() {
    let row = r#"{"key": "a", "value": "hunter2"}"#;
    let long_key = json!({"key": "k".repeat(257), "value": 1}).to_string();
    let long_value = json!({"key": "k", "value": "v".repeat(65_535)}).to_string();
    let deep = format!(
        r#"{{"key": "k", "value": {}{}}}"#,
        "[".repeat(65),
        "]".repeat(65)
    );

    for (line, cause) in [
        (row, "it repeats the key of line 1"),
        (r#"{"hunter2": 1}"#, "must be one JSON object"),
        (r#"["b", "hunter2"]"#, "must be one JSON object"),
        (
            r#"{"key": 7, "value": "hunter2"}"#,
            "must be one JSON object",
        ),
        (
            r#"{"key": "b", "value": "hunter2"#,
            "must be one JSON object",
        ),
        (
            r#"{"key": "", "value": "hunter2"}"#,
            "a key must have 1 to 256 bytes",
        ),
        (&long_key, "a key must have 1 to 256 bytes"),
        (&long_value, "a value must have at most 65536 bytes"),
        (&deep, "a value must have at most 64 levels"),
    ] {
        let error = error(&format!("{row}\n\n{line}\n"), false);
        assert!(error.starts_with(&format!("line 3: {cause}")), "{error}");
        assert!(!error.contains("hunter2"), "{error}");
    }
    assert_eq!(error(" \r\n", false), "the lookup has no rows");
}

#[test]
fn a_secret_is_the_text_of_a_string() {
    let table = LookupTable::from_lines(br#"{"key": "a", "value": "x\ny"}"#, true).unwrap();
    assert_eq!(table.get(b"a"), Some(&b"x\ny"[..]));

    for value in ["\"\"", "12", "null"] {
        let error = error(&format!(r#"{{"key": "a", "value": {value}}}"#), true);
        assert_eq!(error, "line 1: a secret must be a string that is not empty");
    }
}

#[test]
fn the_digest_of_a_secret_names_its_sealing_key() {
    let digest = sealed_digest(&[2; 32], b"sealed");

    assert_eq!(
        find_sealing_key(&digest, &[[1; 32], [2; 32]]),
        Some([2; 32])
    );
    assert_eq!(find_sealing_key(&digest, &[[1; 32]]), None);
    assert_eq!(sealing_key_of("sha256:00"), None);
}

proptest! {
    #[test]
    fn text_keys_are_found_as_in_an_ordered_map(
        keys in prop::collection::btree_set("[a-cé][a-c0-9]{0,2}", 1..40),
        wanted in "[a-dé0-9]{0,3}",
    ) {
        let table = table_of(keys.iter().map(String::as_str));

        prop_assert_eq!(table.get(wanted.as_bytes()).is_some(), keys.contains(&wanted));
        let expected = keys.range(..=wanted.clone()).next_back().cloned();
        prop_assert_eq!(floor(&table, &wanted), expected);
    }

    #[test]
    fn numeric_keys_are_found_as_in_an_ordered_map(
        eighths in prop::collection::btree_set(-2_000..2_000_i32, 1..40),
        wanted in -2_100..2_100_i32,
    ) {
        let text = |eighths: i32| (f64::from(eighths) / 8.0).to_string();
        let keys = BTreeMap::from_iter(eighths.into_iter().map(|number| (number, text(number))));
        let table = table_of(keys.values().map(String::as_str));

        prop_assert_eq!(table.get(text(wanted).as_bytes()).is_some(), keys.contains_key(&wanted));
        let expected = keys.range(..=wanted).next_back().map(|(_, key)| key.clone());
        prop_assert_eq!(floor(&table, &text(wanted)), expected);
    }
}
