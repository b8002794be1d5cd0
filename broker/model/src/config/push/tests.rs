#![allow(clippy::unwrap_used)]
use serde_json::json;

use super::*;

fn push(fields: &serde_json::Value) -> Push {
    let mut push = json!({"url": "https://example.com/hook"});
    push.as_object_mut()
        .unwrap()
        .extend(fields.as_object().unwrap().clone());
    serde_json::from_value(push).unwrap()
}

#[test]
fn urls_of_endpoints_have_a_host_and_no_secrets() {
    for url in [
        "http://localhost:3000",
        "https://example.com/a/b?c=d&e=%20f",
        "https://[2001:db8::1]:8443/x",
        "http://[::1]",
        "https://10.0.0.1?x",
    ] {
        assert!(is_endpoint(url), "{url}");
    }
    for url in [
        "",
        "https://",
        "ftp://example.com",
        "example.com/hook",
        "https://user:secret@example.com",
        "https://example.com/#part",
        "https://example.com/with space",
        "https://example.com:0/",
        "https://example.com:99999/",
        "https://[1]/",
        "https:///path",
    ] {
        assert!(!is_endpoint(url), "{url}");
    }
    assert!(!is_endpoint(&format!(
        "https://example.com/{}",
        "x".repeat(2_048)
    )));
}

#[test]
fn push_secrets_stay_until_replaced_and_are_never_returned() {
    let secret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
    let signed = push(&json!({ "secrets": [secret] }));
    assert!(!format!("{signed:?}").contains("MfKQ"), "{signed:?}");
    let plain = push(&json!({}));
    assert_eq!(plain.clone().with_secrets_of(Some(&signed)), signed);
    let none = push(&json!({"secrets": []}));
    assert_eq!(none.with_secrets_of(Some(&signed)), plain);
    for wrong in [
        "whsec_c2hvcnQ=",
        "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw",
        "whsec_?",
    ] {
        assert!(Secret::try_from(wrong.to_owned()).is_err(), "{wrong}");
    }
}

#[test]
fn header_values_stay_with_their_server() {
    let mut stored = push(&json!({"headers": {"Authorization": "Bearer abc"}}));
    stored.seal_credentials(|_| None);
    assert!(!format!("{stored:?}").contains("abc"), "{stored:?}");
    let values = |fields: serde_json::Value| {
        let merged = push(&fields).with_secrets_of(Some(&stored));
        let opened = merged.open_headers(|_| None).unwrap();
        opened.into_iter().map(|it| it.1).collect::<Vec<_>>()
    };
    for same in [
        json!({}),
        json!({"headers": {"authorization": null}}),
        json!({"url": "https://EXAMPLE.com:443/other?x"}),
    ] {
        assert_eq!(values(same), [b"Bearer abc"]);
    }
    for other in [
        json!({"headers": {}}),
        json!({"url": "http://example.com/hook"}),
        json!({"url": "https://example.com:8443/hook"}),
        json!({"url": "https://example.com.example.org/hook"}),
        json!({"ca": "another"}),
    ] {
        assert!(values(other.clone()).is_empty(), "{other}");
    }
}

#[test]
fn numbers_past_their_ends_are_out_of_range() {
    assert_eq!(push(&json!({})).problems(), []);
    for field in ["max_in_flight", "max_per_second", "timeout_seconds"] {
        for number in [0, u32::MAX] {
            let problems = push(&json!({ field: number })).problems();
            assert_eq!(
                problems[0].pointer,
                format!("/push/{field}"),
                "{problems:?}"
            );
        }
    }
}
