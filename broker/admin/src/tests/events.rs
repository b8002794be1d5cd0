//! Events come in any form, and come out as they went in.

use std::pin::pin;

use serde_json::{Value, json};

use super::rig::{BATCH, EVENT, Node};

const TOPIC: &str = "/v1/topics/orders/messages";

const BINARY: [(&str, &str); 5] = [
    ("ce-specversion", "1.0"),
    ("ce-id", "e-1"),
    ("ce-source", "/shop"),
    ("ce-type", "order.created"),
    ("content-type", "application/json"),
];

async fn published(headers: &[(&str, &str)], body: &'static [u8]) -> Value {
    let node = Node::new().with_orders().await;
    let answer = node.submit(TOPIC, headers, body).await.json();
    assert_eq!(answer["messages"][0]["deliveries"], 1, "{answer}");
    let mut messages = node.receive().await;
    assert_eq!(messages.len(), 1);
    assert_eq!(messages[0]["event"]["id"], answer["messages"][0]["id"]);
    messages.remove(0)["event"].take()
}

#[tokio::test]
async fn binary_mode_takes_attributes_from_headers_and_data_from_the_body() {
    let mut headers = BINARY.to_vec();
    headers.extend([
        ("ce-subject", "caf%C3%A9"),
        ("ce-time", "2026-01-31T12:00:00Z"),
        ("ce-tags", "a,b"),
    ]);
    let event = published(&headers, br#"{"total": 1.50, "n":[1]}"#).await;
    let want = json!({"specversion": "1.0", "id": "e-1", "source": "/shop", "type": "order.created",
        "subject": "café", "time": "2026-01-31T12:00:00Z", "datacontenttype": "application/json",
        "tags": "a,b", "data": {"total": 1.50, "n": [1]}});
    assert_eq!(event, want);
}

#[tokio::test]
async fn data_is_json_text_or_bytes_by_its_media_type_and_its_content() {
    let cases: [(&str, &[u8], &str, Value); 9] = [
        ("application/json", b"{\"a\": 1}", "data", json!({"a": 1})),
        (
            "application/vnd.x+json; charset=utf-8",
            b"[1]",
            "data",
            json!([1]),
        ),
        ("application/json", b"null", "data", Value::Null),
        (
            "application/json",
            b"{broken",
            "data_base64",
            json!("e2Jyb2tlbg=="),
        ),
        (
            "text/plain",
            "d\u{e9}j\u{e0} \"vu\"".as_bytes(),
            "data",
            json!("déjà \"vu\""),
        ),
        (
            "text/plain; charset=iso-8859-1",
            b"abc",
            "data_base64",
            json!("YWJj"),
        ),
        ("text/plain", b"\xff\xfe", "data_base64", json!("//4=")),
        ("image/png", b"\x89PNG", "data_base64", json!("iVBORw==")),
        ("application/json", b"", "absent", Value::Null),
    ];
    for (media_type, body, member, want) in cases {
        let mut headers = BINARY.to_vec();
        headers[4].1 = media_type;
        let event = published(&headers, body).await;
        let found: Vec<_> = ["data", "data_base64"]
            .into_iter()
            .filter(|name| event.get(*name).is_some())
            .collect();
        assert_eq!(
            found.first().copied().unwrap_or("absent"),
            member,
            "{media_type}: {event}"
        );
        assert_eq!(
            event.get(member).unwrap_or(&Value::Null),
            &want,
            "{media_type}"
        );
        assert_eq!(event["datacontenttype"], media_type);
    }
}

#[tokio::test]
async fn structured_events_come_out_byte_for_byte() {
    let text = br#"{ "id":"1", "specversion" : "1.0","type":"t","source":"s", "data": {"z":1.0e2,"a":"\u00e9"} }"#;
    let node = Node::new().with_orders().await;
    node.submit(TOPIC, EVENT, text.as_slice()).await;
    let answer = node.invoke("/v1/queues/work/receive", &json!({})).await;
    let body = std::str::from_utf8(&answer.body).expect("UTF-8");
    assert!(
        body.contains(std::str::from_utf8(text).expect("UTF-8")),
        "{body}"
    );
}

#[tokio::test]
async fn a_plain_body_gets_id_source_type_and_time() {
    let event = published(&[("content-type", "text/plain")], b"hello").await;
    assert_eq!(event["type"], "millrace.message");
    assert_eq!(event["source"], "/topics/orders");
    assert_eq!(event["time"], "2025-11-13T02:13:20.000Z");
    assert_eq!(event["data"], "hello");
    assert_eq!(event["id"].as_str().expect("an id").len(), 36);
    let unknown = published(&[], b"\x00\x01").await;
    assert_eq!(unknown["datacontenttype"], "application/octet-stream");
    assert_eq!(unknown["data_base64"], "AAE=");
    for headers in [&[][..], &[("content-type", "text/plain")]] {
        let nothing = published(headers, b"").await;
        assert!(nothing.get("data").is_none() && nothing.get("data_base64").is_none());
    }
    let broken = published(&[("content-type", "application/json")], b"{\"a\":").await;
    assert_eq!(broken["data_base64"], "eyJhIjo=");
}

#[tokio::test]
async fn the_requests_trace_is_handed_on_unless_the_event_has_one() {
    let trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let sent = ("traceparent", trace);
    let mut headers = EVENT.to_vec();
    headers.push(sent);
    let own: &[u8] =
        br#"{"specversion":"1.0","id":"1","source":"s","type":"t","traceparent":"mine"}"#;
    let none: &[u8] =
        br#"{"specversion":"1.0","id":"1","source":"s","type":"t","traceparent":null}"#;
    let plain: &[u8] = br#"{"specversion":"1.0","id":"1","source":"s","type":"t","data":[ 1 ]}"#;
    for (text, want) in [(own, "mine"), (none, trace), (plain, trace)] {
        assert_eq!(published(&headers, text).await["traceparent"], want);
    }
    assert_eq!(published(&[sent], b"x").await["traceparent"], trace);
    let states = [sent, ("tracestate", "a=\"1\\"), ("tracestate", "b=2")];
    let event = published(&states, b"x").await;
    assert_eq!(event["tracestate"], "a=\"1\\,b=2");
    headers.extend(&states[1..]);
    for (text, parent, state) in [
        (own, "mine", Value::Null),
        (plain, trace, json!("a=\"1\\,b=2")),
    ] {
        let event = published(&headers, text).await;
        assert_eq!(event["traceparent"], json!(parent));
        assert_eq!(event["tracestate"], state);
    }
    assert!(
        published(&[("traceparent", "00-zz")], b"x")
            .await
            .get("traceparent")
            .is_none()
    );
}

#[tokio::test]
async fn a_batch_has_one_result_an_event_in_order() {
    let node = Node::new().with_orders().await;
    let good = |id: &str| json!({"specversion": "1.0", "id": id, "source": "s", "type": "t"});
    let old = json!({"specversion": "0.3", "id": "x", "source": "s", "type": "t"});
    let batch = json!([good("a"), {"specversion": "1.0"}, good("b"), 7, old]).to_string();
    let answer = node.submit(TOPIC, BATCH, batch).await.json();
    let results = answer["messages"].as_array().expect("results");
    assert_eq!(results.len(), 5);
    assert_eq!(results[0]["id"], "a");
    assert_eq!(results[2]["id"], "b");
    assert_eq!(results[1]["error"]["code"], "missing_attribute");
    assert_eq!(results[3]["error"]["code"], "invalid_event");
    assert_eq!(results[4]["error"]["code"], "unsupported_specversion");
    assert_eq!(results[2]["deliveries"], 1);
    let received = node.receive().await;
    let ids: Vec<_> = received.iter().map(|it| &it["event"]["id"]).collect();
    assert_eq!(ids, ["a", "b"]);

    let bad = json!([old, 7]).to_string();
    let refused = node.call("POST", TOPIC, BATCH, bad).await.with(400).json();
    assert_eq!(refused["code"], "unsupported_specversion");
    assert_eq!(refused["messages"][1]["error"]["code"], "invalid_event");
}

#[tokio::test]
async fn an_idempotency_key_is_accepted_once() {
    let node = Node::new().with_orders().await;
    let key = [("idempotency-key", "k-1"), ("content-type", "text/plain")];
    for path in [TOPIC, "/v1/queues/work/messages"] {
        let first = node.submit(path, &key, "one").await.json();
        let again = node.submit(path, &key, "one").await.json();
        assert_eq!(first, again, "a retry gets the first answer");
        let other = node.call("POST", path, &key, "two").await;
        other.fails(422, "idempotency_key_reused");
        assert_eq!(node.receive().await.len(), 1);
    }
}

#[tokio::test]
async fn a_delay_keeps_messages_away() {
    let node = Node::new().with_orders().await;
    node.submit(TOPIC, &[("millrace-delay-seconds", "60")], "late")
        .await;
    assert!(node.receive().await.is_empty());
    let peeked = node.read("/v1/queues/work/messages?state=delayed").await;
    assert_eq!(peeked["items"][0]["state"], "delayed");
    node.pass(60_000);
    assert_eq!(node.receive().await.len(), 1);
}

#[tokio::test]
async fn events_of_a_batch_have_times_and_ids_of_their_own() {
    let event = |id: &str, name: &str, value: &str| json!({"specversion": "1.0", "id": id, "source": "s", "type": "t", name: value});
    let batch = json!([
        event("late", "deliverat", "2999-01-01T00:00:00Z"),
        event("past", "deliverat", "1999-01-01T00:00:00+02:00"),
        event("first", "deduplicationid", "7"),
        event("again", "deduplicationid", "7"),
        event("never", "deliverat", "tomorrow"),
        event("empty", "deduplicationid", ""),
    ]);
    let ids = |messages: Vec<Value>| -> Vec<Value> {
        let ids = messages
            .iter()
            .map(|message| message["event"]["id"].clone());
        ids.collect()
    };
    for path in [TOPIC, "/v1/queues/work/messages"] {
        let node = Node::new().with_orders().await;
        let for_ever = json!({"retention_seconds": null});
        node.update("/v1/queues/work", &for_ever).await;
        // A delay of the request is for events that have no time of their own.
        let headers = [BATCH[0], ("millrace-delay-seconds", "10")];
        let answer = node.call("POST", path, &headers, batch.to_string()).await;
        let results = answer.with(200).json()["messages"].clone();
        assert_eq!(results[2]["sequence"], results[3]["sequence"], "{results}");
        for wrong in [&results[4], &results[5]] {
            assert_eq!(wrong["error"]["code"], "invalid_attribute", "{results}");
        }
        assert_eq!(ids(node.receive().await), ["past"]);
        node.pass(10_000);
        assert_eq!(ids(node.receive().await), ["first"]);
    }
}

#[tokio::test]
async fn a_schema_is_checked_with_pointers_or_only_warned_of() {
    let node = Node::new().with_orders().await;
    let number = json!({"type": "integer", "minimum": 0});
    let schema = json!({"type": "object", "properties": {"n": number}, "required": ["n"]});
    let topic = json!({"schema": schema});
    node.update("/v1/topics/orders", &topic).await;
    let refused = node.call("POST", TOPIC, &BINARY, "{\"n\":\"x\"}").await;
    let refused = refused.fails(422, "schema_violation");
    assert_eq!(refused.json()["errors"][0]["pointer"], "/data/n");
    let plain = node.post(TOPIC, &json!({"n": -1})).await;
    plain.fails(422, "schema_violation");
    let not_json = node.publish("text").await.with(422);
    assert_eq!(not_json.json()["pointer"], "/data");
    node.submit(TOPIC, &BINARY, "{\"n\":1}").await;
    let lax = json!({"schema": topic["schema"], "schema_mode": "warn"});
    node.update("/v1/topics/orders", &lax).await;
    node.submit(TOPIC, &BINARY, "{}").await;
    let metrics = node.get("/metrics").await.with(200);
    let text = std::str::from_utf8(&metrics.body).expect("UTF-8");
    assert!(text.contains("\nmillrace_events_warned_total 1\n"));
    assert_eq!(node.receive().await.len(), 2);
}

/// How many other requests the test's single thread serves during a publish of `bytes` bytes of
/// numbers to a topic with a schema.
async fn answered_beside(node: &Node, bytes: usize) -> usize {
    let numbers = format!("[{}1]", "1,".repeat(bytes / 2));
    let mut publish = pin!(node.call("POST", TOPIC, &BINARY, numbers));
    let mut answered = 0;
    loop {
        tokio::select! {
            biased;
            answer = &mut publish => {
                answer.expect(200);
                return answered;
            }
            other = node.get("/livez") => {
                other.expect(200);
                answered += 1;
            }
        }
    }
}

#[tokio::test]
async fn a_slow_schema_check_delays_no_other_request_and_a_fast_one_runs_inline() {
    let node = Node::new().with_orders().await;
    let schema = json!({"type": "array", "items": {"type": "integer", "minimum": 0}});
    let topic = json!({ "schema": schema });
    node.update("/v1/topics/orders", &topic).await;
    // Compiles the schema.
    answered_beside(&node, 2).await;
    assert_eq!(answered_beside(&node, 1_000).await, 0);
    let answered = answered_beside(&node, 1_000_000).await;
    assert!(answered > 0, "nobody else was answered meanwhile");
}

#[tokio::test]
async fn text_that_would_burst_when_escaped_goes_through_as_bytes() {
    let node = Node::new().with_orders().await;
    let text = "\u{1}".repeat(1_000_000);
    node.submit(TOPIC, &[("content-type", "text/plain")], text)
        .await;
    let received = node.receive().await;
    let data = received[0]["event"]["data_base64"]
        .as_str()
        .expect("base64");
    assert_eq!(data.len(), 1_333_336);
}

#[tokio::test]
async fn explain_shows_the_decision_of_each_subscription() {
    let node = Node::new().with_orders().await;
    let filtered = json!({"filter": {"tags": ["eu"]}, "to": {"queue": "work"}});
    node.create("/v1/topics/orders/subscriptions/eu", &filtered)
        .await;
    let path = format!("{TOPIC}?explain=true");
    let answer = node.submit(&path, &[], "x").await.json();
    let want = json!([
        {"name": "all", "outcome": "delivered", "to": ["work"]},
        {"name": "eu", "outcome": "filtered", "to": []},
    ]);
    assert_eq!(answer["messages"][0]["subscriptions"], want);
}

#[tokio::test]
async fn a_stale_plan_is_made_again_and_at_last_given_up() {
    let node = Node::new().with_orders().await;
    node.ledger.make_stale(3);
    node.submit(TOPIC, &[], "x").await;
    node.ledger.make_stale(100);
    let given_up = node.publish("x").await.fails(503, "not_ready");
    assert_eq!(given_up.header_text("retry-after"), "1");
}
