//! Tables, secret keys and hashes.

use millrace_plugin::testing::{Lookups, TransformHarness};
use millrace_plugin::{Failure, Output};
use serde_json::json;

use super::{check, check_errors, event, reason, replaced};
use crate::Jq;

const ROW: &str = r#"{"region":"b","limit":123456789012345678901234567890,"rate":1.50}"#;

fn run_pinned(expression: &str, json: &str) -> Result<Vec<Output>, Failure> {
    let keys = ["0", "7", "007", "-0.05", "1000", "12345678901234567890123"];
    let too_deep = "[".repeat(125) + &"]".repeat(125);
    let lookups = Lookups::new()
        .table(
            "customers",
            [("c1", ROW), ("null", " 1 "), ("deep", &too_deep)],
        )
        .table(
            "odd",
            [
                ("twice", r#"{"a":1, "b":{"a":3}, "a":[2]}"#),
                ("escaped", r#"{"\u0061":1}"#),
                ("padded", r#" {"a":1} "#),
                ("empty", "{}"),
                ("null", "null"),
                ("text", r#""a""#),
            ],
        )
        .table("keys", keys.map(|key| (key, json!(key))))
        .table(
            "tiers",
            [("0", "\"low\""), ("90", "\"mid\""), ("100", "\"high\"")],
        )
        .secrets("secrets", [("email", "Jefe")]);

    let config = json!({"expression": expression});
    let plugin = TransformHarness::<Jq>::with_lookups(&config, &["a", "b"], lookups);
    plugin
        .expect(expression)
        .transform(&[event(json)])
        .remove(0)
}

#[track_caller]
fn check_pinned(expression: &str, json: &str, expected: &str) {
    assert_eq!(run_pinned(expression, json), Ok(vec![replaced(expected)]));
}

#[test]
fn a_row_routes_an_event_and_a_missing_one_is_null() {
    let route = r#"to(lookup("customers"; .customer).region // "a")"#;
    for (data, destination) in [
        (r#"{"customer": "c1"}"#, "b"),
        (r#"{"customer": "c2"}"#, "a"),
        ("{}", "a"),
    ] {
        assert_eq!(
            run_pinned(route, data),
            Ok(vec![Output::same().to(destination)])
        );
    }
    check_pinned(
        r#"[lookup("customers"; "null", null, nan)]"#,
        "0",
        "[1,null,null]",
    );
}

#[test]
fn a_row_keeps_its_digits() {
    check_pinned(r#"lookup("customers"; .)"#, r#""c1""#, ROW);
    let rest = r#"{"limit":123456789012345678901234567890,"rate":1.50}"#;
    check_pinned(r#"lookup("customers"; .) | del(.region)"#, r#""c1""#, rest);
}

#[test]
fn a_field_of_a_row_is_the_same_with_and_without_the_shortcut() {
    let keys = r#"["twice", "escaped", "padded", "empty", "null", "text", "missing"]"#;
    for field in [r#"lookup("odd"; .).a"#, r#"lookup("odd"; .) | .a"#] {
        let expression = format!(r#"map(try ({field}) catch "error")"#);
        check_pinned(&expression, keys, r#"[[2],1,1,null,null,"error",null]"#);
    }
    check(&[("def lookup(a; b): {a: b}; lookup(1; 2).a", "0", "2")]);
}

#[test]
fn a_number_is_looked_up_by_its_plain_digits() {
    check_pinned(
        r#"map(lookup("keys"; .))"#,
        r#"[7, 7.0, "007", 1E3, 0.1e+4, -0, -5e-2, 12345678901234567890123, 1e999999999999]"#,
        r#"["7","7","007","1000","1000","0","-0.05","12345678901234567890123",null]"#,
    );
    check_pinned(
        r#"map(lookup_floor("tiers"; .))"#,
        "[-1, 9, 99.9, 1e2, 1e300, null]",
        r#"[null,"low","mid","high","high",null]"#,
    );
}

#[test]
fn misuse_fails_the_event() {
    for (expression, expected) in [
        (
            r#"lookup("customers"; [])"#,
            "jq_error: expected a string, number or null as a key",
        ),
        (
            r#"lookup("customers"; "deep")"#,
            "jq_error: a row of customers is nested more",
        ),
        (r#"try lookup("other"; "c1")"#, "plugin_denied"),
        (r#"try lookup("secrets"; "email")"#, "plugin_denied"),
        (r#"try hmac("secrets"; "phone")"#, "plugin_denied"),
    ] {
        let error = reason(run_pinned(expression, "1"));
        assert!(error.starts_with(expected), "{expression}: {error}");
    }
}

/// Test case 2 of RFC 4231.
#[test]
fn hmac_hashes_its_input_and_keeps_null() {
    let digest = "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843";
    check_pinned(
        r#"(.email, .phone) |= hmac("secrets"; "email")"#,
        r#"{"email": "what do ya want for nothing?", "phone": null}"#,
        &format!(r#"{{"email":"{digest}","phone":null}}"#),
    );
}

#[test]
fn hashes_take_strings_bytes_and_numbers() {
    let sha256 = r#""ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad""#;
    check(&[
        ("sha256", r#""abc""#, sha256),
        ("sha256", "[97, 98, 99]", sha256),
        (
            "sha1",
            r#""abc""#,
            r#""a9993e364706816aba3e25717850c26c9cd0d89d""#,
        ),
        ("md5", r#""abc""#, r#""900150983cd24fb0d6963f7d28e17f72""#),
        ("map(md5) | unique | length", r#"[10, 1e1, "10"]"#, "1"),
        ("[sha256]", "null", "[null]"),
    ]);
    check_errors(&[("{} | md5", "expected a string or an array of bytes")]);
}

#[test]
fn an_address_becomes_its_number() {
    check(&[(
        "map(ip_number)",
        r#"["192.0.2.1", "::ffff:192.0.2.1", "ffff::1", null]"#,
        "[3221225985,3221225985,340277174624079928635746076935438991361,null]",
    )]);
    check_errors(&[(r#""192.0.2" | ip_number"#, "expected an IP address")]);
}

#[test]
fn own_definitions_hide_the_new_functions() {
    check(&[
        ("def sha256: 1; sha256", "0", "1"),
        ("def f($md5): md5; f(1)", "0", "1"),
        ("def set_bytes(f): f; [set_bytes(1)]", "0", "[1]"),
        (
            "def lookup(a; b): a, b; [lookup(1; 2) + lookup(10; 20)]",
            "0",
            "[11,12,21,22]",
        ),
    ]);
}
