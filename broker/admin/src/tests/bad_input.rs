//! A table of invalid requests, with the expected status and error code of each. Afterwards, the
//! node must still serve requests normally.

use serde_json::{Value, json};

use super::rig::{BATCH, EVENT, JSON, Node};

type Headers = &'static [(&'static str, &'static str)];

const TOPIC: &str = "/v1/topics/orders/messages";
const QUEUE: &str = "/v1/queues/work/messages";
const RECEIVE: &str = "/v1/queues/work/receive";
const ACK: &str = "/v1/queues/work/ack";
const SUBSCRIPTION: &str = "/v1/topics/orders/subscriptions/x";
const VERSION: &str = "/v1/plugins/p/versions/1";

const NONE: Headers = &[];
const FORM: Headers = &[("content-type", "application/x-www-form-urlencoded")];

/// Method, path, headers, body, status, code.
type Case = (
    &'static str,
    &'static str,
    Headers,
    &'static [u8],
    u16,
    &'static str,
);

#[rustfmt::skip]
const EVENTS: &[Case] = &[
    ("POST", TOPIC, EVENT, b"", 400, "malformed_json"),
    ("POST", TOPIC, EVENT, b"{", 400, "malformed_json"),
    ("POST", TOPIC, EVENT, b"\xff\xfe", 400, "malformed_json"),
    ("POST", TOPIC, EVENT, br#"{"a":1}}"#, 400, "malformed_json"),
    ("POST", TOPIC, EVENT, b"nul", 400, "malformed_json"),
    ("POST", TOPIC, EVENT, b"\xef\xbb\xbf\xef\xbb\xbf{}", 400, "malformed_json"),
    ("POST", TOPIC, EVENT, b"{\"a\":\"\x01\"}", 400, "malformed_json"),
    ("POST", TOPIC, EVENT, b"\xff\xfe\x00", 400, "malformed_json"),
    ("POST", TOPIC, EVENT, b"{\"id\": \"\xc3\x28\"}", 400, "malformed_json"),
    ("POST", TOPIC, EVENT, b"\"x\"", 400, "invalid_event"),
    ("POST", TOPIC, EVENT, b"null", 400, "invalid_event"),
    ("POST", TOPIC, EVENT, br#"{"specversion":"1.0","id":"1","id":"2","source":"s","type":"t"}"#, 400, "duplicate_attribute"),
    ("POST", TOPIC, EVENT, br#"{"specversion":"1.0","id":"1","source":"s","type":"t","data":1,"data_base64":"AA=="}"#, 400, "conflicting_data"),
    ("POST", TOPIC, EVENT, b"[]", 400, "invalid_event"),
    ("POST", TOPIC, EVENT, b"{}", 400, "missing_attribute"),
    ("POST", TOPIC, EVENT, br#"{"specversion":"0.3","id":"1","source":"s","type":"t"}"#, 400, "unsupported_specversion"),
    ("POST", TOPIC, EVENT, br#"{"specversion":"1.0","id":"","source":"s","type":"t"}"#, 400, "missing_attribute"),
    ("POST", TOPIC, EVENT, br#"{"specversion":"1.0","id":"1","source":"s","type":"t","Bad-Name":1}"#, 400, "invalid_attribute"),
    ("POST", TOPIC, EVENT, br#"{"specversion":"1.0","id":"1","source":"s","type":"t","time":"noon"}"#, 400, "invalid_attribute"),
    ("POST", TOPIC, EVENT, br#"{"specversion":"1.0","id":"1","source":"s","type":"t","data_base64":"!"}"#, 400, "invalid_data"),
    ("POST", QUEUE, EVENT, b"{}", 400, "missing_attribute"),
    ("POST", TOPIC, BATCH, b"", 400, "malformed_json"),
    ("POST", TOPIC, BATCH, b"{}", 400, "malformed_json"),
    ("POST", TOPIC, BATCH, b"[", 400, "malformed_json"),
    ("POST", TOPIC, BATCH, b"[] []", 400, "malformed_json"),
    ("POST", TOPIC, BATCH, b"[1,]", 400, "malformed_json"),
    ("POST", TOPIC, BATCH, b"[{}", 400, "malformed_json"),
    ("POST", TOPIC, BATCH, b"[]]", 400, "malformed_json"),
    ("POST", TOPIC, BATCH, b"\xff\xfe\x00", 400, "malformed_json"),
    ("POST", TOPIC, BATCH, b"{\"id\": \"\xc3\x28\"}", 400, "malformed_json"),
    ("POST", QUEUE, BATCH, br#"[{"id":"1"},2]"#, 400, "missing_attribute"),
    ("POST", TOPIC, BATCH, b"[]", 400, "empty_batch"),
    ("POST", TOPIC, BATCH, b"[1,2]", 400, "invalid_event"),
    ("POST", TOPIC, &[("content-type", "application/cloudevents+xml")], b"<x/>", 415, "unsupported_media_type"),
    ("POST", TOPIC, &[("content-type", "application/CloudEvents-batch+avro")], b"", 415, "unsupported_media_type"),
    ("POST", TOPIC, &[("content-encoding", "br")], b"x", 415, "unsupported_encoding"),
    ("POST", QUEUE, &[("content-encoding", "gzip")], b"x", 400, "malformed_encoding"),
    ("POST", TOPIC, &[("idempotency-key", "")], b"x", 400, "invalid_header"),
    ("POST", TOPIC, &[("millrace-delay-seconds", "-1")], b"x", 400, "invalid_header"),
    ("POST", TOPIC, &[("millrace-delay-seconds", "99999999999999999999")], b"x", 400, "invalid_header"),
    ("POST", "/v1/topics/none/messages", NONE, b"x", 404, "topic_not_found"),
    ("POST", "/v1/queues/none/messages", NONE, b"x", 404, "queue_not_found"),
    ("POST", "/v1/topics/%20/messages", NONE, b"x", 400, "invalid_name"),
    ("POST", "/v1/topics/%ff/messages", NONE, b"x", 400, "invalid_name"),
    ("POST", "/v1/topics/orders/messages?explain=maybe", NONE, b"x", 400, "invalid_parameter"),
    ("POST", "/v1/topics/orders/messages?explian=true", NONE, b"x", 400, "unknown_parameter"),
];

#[rustfmt::skip]
const CONFIGURATIONS: &[Case] = &[
    ("PUT", "/v1/queues/.bad", JSON, b"{}", 400, "invalid_name"),
    ("PUT", "/v1/plugins/check/versions/1", JSON, b"{}", 400, "invalid_name"),
    ("PUT", "/v1/alarms/%63heck", JSON, b"{}", 400, "invalid_name"),
    ("PUT", "/v1/policies/%63onvert", JSON, b"{}", 400, "invalid_name"),
    ("PUT", "/v1/queues/q", JSON, b"{", 400, "malformed_json"),
    ("PUT", "/v1/queues/q", JSON, b"\xff", 400, "malformed_json"),
    ("PUT", "/v1/queues/q", JSON, b"[]", 400, "invalid_value"),
    ("PUT", "/v1/queues/q", JSON, b"null", 400, "invalid_value"),
    ("PUT", "/v1/queues/q", JSON, br#""{}""#, 400, "invalid_value"),
    ("PUT", "/v1/queues/q", JSON, br#"{"visibility_seconds":-1}"#, 400, "invalid_value"),
    ("PUT", "/v1/queues/q", JSON, br#"{"visibility_seconds":"30"}"#, 400, "invalid_value"),
    ("PUT", "/v1/queues/q", JSON, br#"{"visibility_seconds":1.5}"#, 400, "invalid_value"),
    ("PUT", "/v1/queues/q", FORM, b"{}", 415, "unsupported_media_type"),
    ("PUT", "/v1/queues/q", JSON, br#"{"colour":1}"#, 400, "unknown_field"),
    ("PUT", "/v1/queues/q", JSON, br#"{"visibility_seconds":"x"}"#, 400, "invalid_value"),
    ("PUT", "/v1/queues/q", JSON, br#"{"visibility_seconds":43201}"#, 422, "out_of_range"),
    ("PUT", "/v1/queues/q", JSON, br#"{"fifos":true}"#, 400, "unknown_field"),
    ("PUT", "/v1/queues/q", JSON, br#"{"dead_letter":{"queue":"none","max_receives":3}}"#, 404, "queue_not_found"),
    ("PUT", "/v1/queues/q", JSON, br#"{"dead_letter":{"queue":"!","max_receives":3}}"#, 400, "invalid_value"),
    ("PUT", "/v1/topics/t", JSON, br#"{"retention_seconds":5}"#, 422, "out_of_range"),
    ("PUT", "/v1/topics/t", JSON, br#"{"admissions":{}}"#, 400, "unknown_field"),
    ("PUT", "/v1/topics/t", JSON, br#"{"schema":{"type":"objct"}}"#, 422, "invalid_schema"),
    ("PUT", "/v1/topics/t", JSON, br#"{"schema":{"$ref":"http://example.com/x"}}"#, 422, "invalid_schema"),
    ("PUT", "/v1/topics/t", JSON, br#"{"schema":{"pattern":"(?=x"}}"#, 422, "invalid_schema"),
    ("PUT", "/v1/topics/t", JSON, br#"{"schema_mode":"shrug"}"#, 400, "unsupported_value"),
    ("PUT", SUBSCRIPTION, JSON, b"{}", 400, "missing_field"),
    ("PUT", SUBSCRIPTION, NONE, b"", 400, "missing_field"),
    ("PUT", SUBSCRIPTION, JSON, br#"{"to":{"push":{"url":"https://x"}}}"#, 400, "unsupported_value"),
    ("PUT", SUBSCRIPTION, JSON, br#"{"to":{"queue":"none"}}"#, 404, "queue_not_found"),
    ("PUT", SUBSCRIPTION, JSON, br#"{"to":{"queue":"work"},"starts":"now"}"#, 400, "unknown_field"),
    ("PUT", SUBSCRIPTION, JSON, br#"{"to":{"destinations":{}}}"#, 422, "out_of_range"),
    ("PUT", "/v1/topics/none/subscriptions/x", JSON, br#"{"to":{"queue":"work"}}"#, 404, "topic_not_found"),
    ("GET", "/v1/topics/orders/events?from_sequence=1&id=x", NONE, b"", 400, "invalid_parameter"),
    ("GET", "/v1/topics/orders/events?from_time=yesterday", NONE, b"", 400, "invalid_parameter"),
    ("GET", "/v1/topics/orders/events/first", NONE, b"", 400, "invalid_sequence"),
    ("GET", "/v1/topics/orders/events/1000000", NONE, b"", 404, "event_not_kept"),
    ("GET", "/v1/topics/none/events", NONE, b"", 404, "topic_not_found"),
    ("GET", "/v1/queues?limit=0", NONE, b"", 400, "invalid_parameter"),
    ("GET", "/v1/queues?limit=1001", NONE, b"", 400, "invalid_parameter"),
    ("GET", "/v1/queues?limit=x", NONE, b"", 400, "invalid_parameter"),
    ("GET", "/v1/queues?limit=-1", NONE, b"", 400, "invalid_parameter"),
    ("GET", "/v1/queues?x=1", NONE, b"", 400, "unknown_parameter"),
    ("GET", "/v1/queues?limit=1&limit=2", NONE, b"", 400, "invalid_parameter"),
    ("GET", "/v1/queues?after=%ff", NONE, b"", 400, "invalid_parameter"),
];

#[rustfmt::skip]
const VERBS: &[Case] = &[
    ("POST", RECEIVE, JSON, br#"{"max":0}"#, 422, "out_of_range"),
    ("POST", RECEIVE, JSON, br#"{"max":1001}"#, 422, "out_of_range"),
    ("POST", RECEIVE, JSON, br#"{"max":-1}"#, 400, "invalid_value"),
    ("POST", RECEIVE, JSON, br#"{"wait_seconds":31}"#, 422, "out_of_range"),
    ("POST", RECEIVE, JSON, br#"{"visibility_seconds":99999}"#, 422, "out_of_range"),
    ("POST", RECEIVE, JSON, br#"{"maximum":1}"#, 400, "unknown_field"),
    ("POST", "/v1/queues/none/receive", NONE, b"", 404, "queue_not_found"),
    ("POST", ACK, JSON, b"", 400, "missing_field"),
    ("POST", ACK, JSON, b"null", 400, "invalid_value"),
    ("POST", ACK, JSON, br#"{"receipts":[1]}"#, 400, "invalid_value"),
    ("POST", ACK, JSON, br#"{"receipts":["x"],"x":1}"#, 400, "unknown_field"),
    ("POST", "/v1/queues/work/extend", JSON, br#"{"receipts":[]}"#, 400, "missing_field"),
    ("POST", "/v1/queues/work/nack", JSON, br#"{"receipts":[],"delay_seconds":99999999999}"#, 422, "out_of_range"),
    ("POST", "/v1/queues/work/nack", JSON, br#"{"receipts":["x"],"delay_seconds":-1}"#, 400, "invalid_value"),
    ("POST", "/v1/queues/work/redrive", JSON, br#"{"max":1001}"#, 422, "out_of_range"),
    ("POST", "/v1/queues/work/purge", JSON, br#"{"really":true}"#, 400, "unknown_field"),
    ("GET", "/v1/queues/work/messages?state=gone", NONE, b"", 400, "invalid_parameter"),
    ("GET", "/v1/queues/work/messages?after=x", NONE, b"", 400, "invalid_parameter"),
    ("PUT", VERSION, NONE, b"", 422, "invalid_component"),
    ("PUT", VERSION, NONE, b"\0asm\x01\0\0\0", 422, "invalid_component"),
    ("PUT", VERSION, JSON, b"{}", 415, "unsupported_media_type"),
    ("PUT", VERSION, &[("content-type", "text/plain")], b"x", 415, "unsupported_media_type"),
    ("PUT", "/v1/plugins/p/versions/a%20b", NONE, b"", 400, "invalid_version"),
    ("POST", "/v1/plugins/check", NONE, b"junk", 422, "invalid_component"),
    ("GET", "/v1/plugins/p/versions/1", NONE, b"", 404, "plugin_not_found"),
    ("GET", "/nothing", NONE, b"", 404, "not_found"),
    ("GET", "/v1/topics/a/b/c/d", NONE, b"", 404, "not_found"),
    ("PATCH", "/v1/topics/orders", NONE, b"", 405, "method_not_allowed"),
    ("GET", RECEIVE, NONE, b"", 405, "method_not_allowed"),
    ("PUT", QUEUE, JSON, b"1", 405, "method_not_allowed"),
];

#[tokio::test]
async fn bad_input_gets_its_status_and_code_and_the_next_request_is_served() {
    let node = Node::new().with_orders().await;
    for (method, path, headers, body, status, code) in [EVENTS, CONFIGURATIONS, VERBS].concat() {
        let answer = node.call(method, path, headers, body).await;
        let text = String::from_utf8_lossy(body);
        assert_eq!(answer.status, status, "{method} {path} {text}: {answer:?}");
        assert_eq!(answer.code(), code, "{method} {path} {text}: {answer:?}");
        if status == 405 {
            assert!(
                !answer.header_text("allow").is_empty(),
                "405 names the methods"
            );
        }
    }
    assert!(
        node.receive().await.is_empty(),
        "nothing of it was accepted"
    );
    node.submit(TOPIC, NONE, "good").await;
    assert_eq!(node.receive().await.len(), 1);
}

#[tokio::test]
async fn wrong_headers_of_the_binary_mode_are_named() {
    let node = Node::new().with_orders().await;
    let good = [
        ("ce-specversion", "1.0"),
        ("ce-id", "1"),
        ("ce-source", "s"),
        ("ce-type", "t"),
    ];
    for (name, value, code) in [
        ("ce-specversion", "0.3", "unsupported_specversion"),
        ("ce-id", "", "missing_attribute"),
        ("ce-id", "%", "invalid_attribute"),
        ("ce-id", "%C3", "invalid_attribute"),
        ("ce-id", "%FF%FE", "invalid_attribute"),
        ("ce-subject", "50% off", "invalid_attribute"),
        ("ce-subject", "\"open", "invalid_attribute"),
        ("ce-bad_name", "x", "invalid_attribute"),
        ("ce-source", "a b", "invalid_attribute"),
        ("ce-type", "%zz", "invalid_attribute"),
        ("ce-subject", "%ff", "invalid_attribute"),
        ("ce-subject", "%00", "invalid_attribute"),
        ("ce-time", "yesterday", "invalid_attribute"),
        ("ce-my-ext", "1", "invalid_attribute"),
        ("ce-data", "1", "invalid_attribute"),
        ("ce-datacontenttype", "text/plain", "invalid_attribute"),
        ("content-type", "nonsense", "invalid_attribute"),
    ] {
        let mut headers: Vec<_> = good
            .into_iter()
            .filter(|(other, _)| *other != name)
            .collect();
        headers.push((name, value));
        let answer = node.call("POST", TOPIC, &headers, "x").await.with(400);
        assert_eq!(answer.code(), code, "{name}: {value}");
        assert_eq!(answer.json()["pointer"], json!(name), "{name}: {value}");
    }
    for (name, _) in good {
        let headers: Vec<_> = good
            .into_iter()
            .filter(|(other, _)| *other != name)
            .collect();
        let answer = node.call("POST", TOPIC, &headers, "x").await;
        let answer = answer.fails(400, "missing_attribute");
        assert_eq!(answer.json()["pointer"], json!(name));
    }
    let mut twice = good.to_vec();
    twice.push(("ce-id", "2"));
    let answer = node.call("POST", TOPIC, &twice, "x").await;
    answer.fails(400, "duplicate_attribute");
    let names: Vec<_> = (0..65).map(|at| format!("ce-x{at}")).collect();
    let mut many = good.to_vec();
    many.extend(names.iter().map(|name| (name.as_str(), "1")));
    let answer = node.call("POST", TOPIC, &many, "x").await;
    answer.fails(400, "too_many_attributes");
}

#[tokio::test]
async fn unknown_fields_are_pointed_at() {
    let node = Node::new().with_orders().await;
    let nested = json!({"dead_letter": {"queue": "work", "max_receives": 1, "x": 1}});
    let misspelled = json!({"to": {"queue": "work"}, "filtr": {}});
    for (path, body, pointer) in [
        ("/v1/queues/q", json!({"colour": 1}), "/colour"),
        ("/v1/queues/q", nested, "/dead_letter/x"),
        ("/v1/topics/t", json!({"max_bytes": 1}), "/max_bytes"),
        (SUBSCRIPTION, misspelled, "/filtr"),
    ] {
        let problem = node.put(path, &body).await.refused(400, "unknown_field");
        assert_eq!(problem["pointer"], pointer, "{problem}");
    }
    let body = json!({"to": {"queue": "work"}, "filter": {"tags": ["a"], "x/y~z": 1}});
    let answer = node.put(SUBSCRIPTION, &body).await;
    let answer = answer.fails(400, "unknown_field");
    assert_eq!(answer.json()["pointer"], "/filter/x~1y~0z");
    let body = json!({"to": {"destinations": {"eu": {"queue": "work"}, "us": {"quoue": "work"}}}});
    let answer = node.put(SUBSCRIPTION, &body).await.with(400);
    assert_eq!(answer.code(), "unsupported_value");
    assert!(
        answer.json()["pointer"]
            .as_str()
            .is_some_and(|at| at.starts_with("/to/destinations/us"))
    );
}

#[tokio::test]
async fn wrong_attributes_of_a_structured_event_are_refused() {
    let node = Node::new().with_orders().await;
    let valid = json!({"specversion": "1.0", "id": "1", "source": "/s", "type": "t"});
    let send = async |event: &Value| node.call("POST", QUEUE, EVENT, event.to_string()).await;
    for attribute in ["specversion", "id", "source", "type"] {
        let mut event = valid.clone();
        event.as_object_mut().expect("an object").remove(attribute);
        send(&event).await.fails(400, "missing_attribute");
    }
    for (attribute, value, code) in [
        ("specversion", json!("2.0"), "unsupported_specversion"),
        ("specversion", json!(1), "invalid_attribute"),
        ("id", json!(7), "invalid_attribute"),
        ("source", json!(""), "missing_attribute"),
        ("type", json!(null), "missing_attribute"),
        ("time", json!("2026-13-01T00:00:00Z"), "invalid_attribute"),
        ("data_base64", json!(1), "invalid_data"),
        ("BadName", json!("x"), "invalid_attribute"),
        ("bad-name", json!("x"), "invalid_attribute"),
        ("nested", json!({"a": 1}), "invalid_attribute"),
        ("fraction", json!(1.5), "invalid_attribute"),
        ("large", json!("x".repeat(17 * 1024)), "attribute_too_large"),
    ] {
        let mut event = valid.clone();
        event[attribute] = value;
        send(&event).await.fails(400, code);
    }
    let mut event = valid.clone();
    for number in 0..65 {
        event[format!("e{number}")] = json!("x");
    }
    send(&event).await.fails(400, "too_many_attributes");
    assert!(node.receive().await.is_empty());
}

#[tokio::test]
async fn malformed_and_deeply_nested_bodies_are_refused() {
    let node = Node::new().with_orders().await;
    let deep = "[".repeat(100_000);
    let refused = node.call("POST", QUEUE, EVENT, deep.clone()).await;
    refused.fails(400, "invalid_data");
    let (queue, topic) = ("/v1/queues/x", "/v1/topics/x");
    for body in [deep.as_bytes(), b"\xff\xfe\x00", b"{"] {
        for (method, path) in [("PUT", queue), ("PUT", topic), ("POST", RECEIVE)] {
            let refused = node.call(method, path, JSON, body.to_vec()).await;
            refused.fails(400, "malformed_json");
        }
    }
}

#[tokio::test]
async fn read_only_members_are_ignored_at_any_depth() {
    let node = Node::new();
    for levels in [1, 100_000] {
        let (open, close) = ("[".repeat(levels), "]".repeat(levels));
        let body = format!(r#"{{"version":{open}1e999{close}}}"#);
        let path = format!("/v1/queues/q{levels}");
        node.call("PUT", &path, JSON, body).await.expect(201);
    }
}

#[tokio::test]
async fn wrong_names_are_refused() {
    let node = Node::new();
    let long = "a".repeat(257);
    for name in [
        ".a", "a%20b", "a%2Fb", "%C3%A4", &long, "a%00", "a:b", "%FF",
    ] {
        for path in [format!("/v1/queues/{name}"), format!("/v1/topics/{name}")] {
            node.put(&path, &json!({})).await.fails(400, "invalid_name");
        }
    }
}

#[tokio::test]
async fn values_out_of_range_are_pointed_at() {
    let node = Node::new();
    for (field, value) in [
        ("visibility_seconds", 43_201),
        ("retention_seconds", 59),
        ("wait_seconds", 31),
        ("max_message_bytes", 1024 * 1024 + 1),
    ] {
        let refused = node.put("/v1/queues/q", &json!({ field: value })).await;
        let problem = refused.refused(422, "out_of_range");
        assert_eq!(problem["pointer"], format!("/{field}"), "{problem}");
    }
    node.get("/v1/queues/q").await.fails(404, "queue_not_found");
}

#[tokio::test]
async fn wrong_filters_are_pointed_at() {
    let node = Node::new().with_orders().await;
    for filter in [
        json!({}),
        json!({"tags": ["a"], "keys": ["b"]}),
        json!({"tags": []}),
        json!({"keys": []}),
        json!({"tags": ["a,b"]}),
        json!({"match": {"a": [{"numeric": ["=>", 1]}]}}),
        json!({"match": {"a": [{"cidr": "300.0.0.0/8"}]}}),
        json!({"match": {"a": {"b": 1}}}),
        json!({"match": []}),
    ] {
        let body = json!({"filter": filter, "to": {"queue": "work"}});
        let refused = node.put(SUBSCRIPTION, &body).await;
        let problem = refused.json();
        assert!([400, 422].contains(&refused.status), "{filter}: {problem}");
        let pointer = problem["pointer"].as_str().unwrap_or_default();
        assert!(pointer.starts_with("/filter"), "{filter}: {problem}");
    }
}
