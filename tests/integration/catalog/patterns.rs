//! The patterns of schemas are ECMA-262.

use millrace_tests::{Broker, Client, TestResponse, assert_contains_all};
use serde_json::{Value, json};

fn put(client: &Client, schema: &Value) -> TestResponse {
    client.put("/v1/topics/t", &json!({ "schema": schema }))
}

#[track_caller]
fn assert_checks(client: &Client, schema: &Value, good: &Value, bad: &Value) -> String {
    let response = put(client, schema);
    assert!(response.status < 300, "{schema}: {}", response.text());
    let publish = |data| client.post("/v1/topics/t/messages", data);
    assert_eq!(publish(good).status, 200, "{schema}");
    publish(bad).refused(422, "schema_violation").to_string()
}

#[test]
fn constructs_of_ecma_262_match_or_are_named() {
    let mut broker = Broker::start();
    let client = broker.client();
    for (pattern, good, bad) in [
        ("^a[^]b$", "a\nb", "ab"),
        ("^[^]{2,3}[a-z]$", "😀\u{2028}c", "ac"),
        ("^(?=[^]*x)[^]+$", "\nx", "\ny"),
        ("^(a[]|b)$", "b", "a"),
        ("^a[]*$", "a", "a]"),
        (r"^[\b]\0$", "\u{8}\0", "b0"),
        (r"^[\uD83D\uDE00-\uD83D\uDE4F]$", "🙂", "a"),
        (r"^\[^]$|^[a[^]$", "^", "b"),
        // Other dialects mean a bracket by this.
        (r"^\[[^]]*\]$", "[ab]", "[a]b]"),
    ] {
        let schema = json!({ "pattern": pattern });
        let problem = assert_checks(&client, &schema, &json!(good), &json!(bad));
        let quoted = json!(pattern).to_string();
        assert!(problem.contains(quoted.trim_matches('"')), "{problem}");
    }
    for (pattern, construct) in [
        (r"a\p{Klingon}", r"`\p{Klingon}`"),
        (r"[\uD800-\uDBFF]", r"`\uD800"),
        ("a(b", "`(b`"),
    ] {
        for schema in [
            json!({ "pattern": pattern }),
            json!({"patternProperties": {pattern: {}}}),
        ] {
            let problem = put(&client, &schema).refused(422, "invalid_schema");
            let detail = problem["detail"].as_str().unwrap();
            assert!(detail.contains(construct), "{detail}");
        }
    }

    let schema = json!({
        "patternProperties": {"^x[^]$": {"minimum": 1}, r"^x[\d\D]$": {"maximum": 2}},
        "properties": {"pattern": {"const": {"pattern": "[^]"}}},
        "additionalProperties": false,
    });
    let good = json!({"x\n": 1, "pattern": {"pattern": "[^]"}});
    for bad in [json!({"x\n": 0}), json!({"x\n": 3}), json!({"x": 1})] {
        assert_checks(&client, &schema, &good, &bad);
    }
    let client = broker.kill_and_restart();
    assert_eq!(client.get("/v1/topics/t").json()["schema"], schema);
    client.post("/v1/topics/t/messages", &good).expect(200);
}

#[test]
fn format_1_takes_only_patterns_that_the_release_compiles() {
    let broker = Broker::start_with_env(&[("MILLRACE_FORMAT_VERSION_MAX", "1")]);
    let client = broker.client();
    let problem = put(&client, &json!({"pattern": "[^]"})).refused(422, "invalid_schema");
    let detail = problem["detail"].as_str().unwrap();
    assert_contains_all(detail, &["`[^]`", "format 2"]);
    put(&client, &json!({"pattern": "[^]]"})).expect(201);
}
