//! All content modes accept the same JSON. Filters and schemas can read every accepted event, and
//! the others are refused with the position of the error.

use millrace_gateway::{GatewayConfig, HeaderEncoding};
use millrace_model::limit::DATA_LEVELS_MAX;
use millrace_model::{Data, Event};
use serde_json::{Value, json};

use super::rig::{BATCH, EVENT, JSON, Node, TestResponse};

const TOPIC: &str = "/v1/topics/orders/messages?explain=true";

const MODES: [&str; 4] = ["plain", "binary", "structured", "batch"];

const CE: [(&str, &str); 5] = [
    ("ce-specversion", "1.0"),
    ("ce-id", "1"),
    ("ce-source", "/s"),
    ("ce-type", "t"),
    ("content-type", "application/json"),
];

/// Publishes JSON data in one of the modes.
async fn publish(node: &Node, mode: &str, data: &str) -> TestResponse {
    let event =
        format!(r#"{{"specversion":"1.0","id":"1","source":"/s","type":"t","data":{data}}}"#);
    match mode {
        "plain" => node.call("POST", TOPIC, JSON, data.to_owned()).await,
        "binary" => node.call("POST", TOPIC, &CE, data.to_owned()).await,
        "structured" => node.call("POST", TOPIC, EVENT, event).await,
        _ => node.call("POST", TOPIC, BATCH, format!("[{event}]")).await,
    }
}

/// A node whose topic `orders` has a filter on the data's `region` before the queue `work`.
async fn filtered() -> Node {
    let node = Node::new().with_orders().await;
    let filter = json!({"match": {"region": ["eu"]}, "scope": "data"});
    let config = json!({"filter": filter, "to": {"queue": "work"}});
    let path = "/v1/topics/orders/subscriptions/all";
    node.update(path, &config).await;
    node
}

fn nested(levels: usize) -> String {
    format!("{}{}", "[".repeat(levels), "]".repeat(levels))
}

#[tokio::test]
async fn a_member_that_no_filter_names_hides_none_that_it_names() {
    let node = filtered().await;
    let deepest = nested(DATA_LEVELS_MAX - 1);
    for other in [
        "1e400",
        "-1E999",
        r#""\ud800""#,
        r#"["\uDC00\ud83d"]"#,
        &deepest,
        "1e-999",
    ] {
        for mode in MODES {
            let data = format!(r#"{{"n":{other},"region":"eu"}}"#);
            let answer = publish(&node, mode, &data).await.with(200).json();
            assert_eq!(answer["messages"][0]["deliveries"], 1, "{mode}: {data}");
            let answer = node.invoke("/v1/queues/work/receive", &json!({})).await;
            let text = String::from_utf8_lossy(&answer.body).into_owned();
            assert!(text.contains(&data), "it comes out as it went in: {text}");
        }
    }
}

#[tokio::test]
async fn data_is_nested_up_to_one_depth_in_all_modes() {
    let node = filtered().await;
    for (levels, status) in [
        (DATA_LEVELS_MAX, 200),
        (DATA_LEVELS_MAX + 1, 400),
        (100_000, 400),
    ] {
        for mode in MODES {
            let answer = publish(&node, mode, &nested(levels)).await.with(status);
            if status == 400 {
                let problem = answer.json();
                assert_eq!(problem["code"], "invalid_data", "{mode}");
                assert_eq!(problem["pointer"], "/data", "{mode}");
            }
        }
    }
    for (levels, status) in [(DATA_LEVELS_MAX, 200), (DATA_LEVELS_MAX + 1, 400)] {
        let event = Event {
            id: "1".into(),
            source: "/s".into(),
            kind: "t".into(),
            content_type: Some("application/json".into()),
            data: Data::Binary(nested(levels).into()),
            ..Event::default()
        };
        let answer = node.call("POST", TOPIC, EVENT, event.stored()).await;
        let answer = answer.with(status).json();
        assert!(
            status == 200 || answer["pointer"] == "/data_base64",
            "{answer}"
        );
    }
}

#[tokio::test]
async fn a_schema_reads_numbers_past_the_range_of_a_double() {
    let node = Node::new().with_orders().await;
    let number = json!({"type": "number", "exclusiveMinimum": 5});
    let schema = json!({"properties": {"n": number}});
    let topic = json!({ "schema": schema });
    node.update("/v1/topics/orders", &topic).await;
    for mode in MODES {
        publish(&node, mode, r#"{"n":1e400}"#).await.expect(200);
        let refused = publish(&node, mode, r#"{"n":-1e400}"#)
            .await
            .with(422)
            .json();
        assert_eq!(refused["pointer"], "/data/n", "{mode}: {refused}");
    }
}

#[tokio::test]
async fn a_byte_order_mark_before_json_is_left_out() {
    let node = filtered().await;
    let event = r#"{"specversion":"1.0","id":"1","source":"/s","type":"t","data":{"region":"eu"}}"#;
    let data = r#"{"region":"eu"}"#;
    for (headers, body) in [
        (JSON, data.to_owned()),
        (&CE, data.to_owned()),
        (EVENT, event.to_owned()),
        (BATCH, format!("[{event}]")),
    ] {
        let marked = format!("\u{feff}{body}");
        node.submit(TOPIC, headers, marked).await;
        let received = node.receive().await;
        assert_eq!(
            received[0]["event"]["data"],
            json!({"region": "eu"}),
            "{body}"
        );
    }
    let config = "\u{feff}{\"wait_seconds\": 1}";
    let answer = node.call("PUT", "/v1/queues/marked", JSON, config).await;
    assert_eq!(answer.with(201).json()["wait_seconds"], 1);
}

#[tokio::test]
async fn xml_and_forms_are_text() {
    let node = Node::new().with_orders().await;
    for (kind, body) in [
        ("application/xml", "<a b=\"c\">ü</a>"),
        ("image/svg+xml; charset=utf-8", "<svg/>"),
        ("application/x-www-form-urlencoded", "a=1&b=%20"),
    ] {
        let headers = [("content-type", kind)];
        node.submit(TOPIC, &headers, body).await;
        let received = node.receive().await;
        assert_eq!(received[0]["event"]["data"], body, "{kind}");
        assert_eq!(received[0]["event"]["datacontenttype"], kind);
    }
    let headers = [("content-type", "application/xml; charset=iso-8859-1")];
    node.submit(TOPIC, &headers, "<a/>").await;
    assert_eq!(node.receive().await[0]["event"]["data_base64"], "PGEvPg==");
}

#[tokio::test]
async fn headers_of_senders_that_do_not_encode_are_taken_as_they_are() {
    let config = GatewayConfig {
        ce_headers: HeaderEncoding::Literal,
        ..GatewayConfig::default()
    };
    let literal = Node::with(config).with_orders().await;
    let subject = ("ce-subject", "50% \"off\" %41");
    let headers = [&CE[..], &[subject]].concat();
    literal.submit(TOPIC, &headers, "1").await;
    let received = literal.receive().await;
    assert_eq!(received[0]["event"]["subject"], subject.1);
    let strict = Node::new().with_orders().await;
    let refused = strict.call("POST", TOPIC, &headers, "1").await.with(400);
    assert_eq!(refused.json()["pointer"], "ce-subject");
}

#[tokio::test]
async fn an_escaped_name_is_the_same_name() {
    let trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let node = Node::new().with_orders().await;
    let headers = [EVENT, &[("traceparent", trace)]].concat();
    let event = r#"{"specversion":"1.0","id":"1","source":"s","type":"t","trace\u0070arent":null}"#;
    node.submit(TOPIC, &headers, event).await;
    let answer = node.invoke("/v1/queues/work/receive", &json!({})).await;
    let text = String::from_utf8_lossy(&answer.body).into_owned();
    assert!(
        !text.contains("u0070"),
        "the attribute is there once: {text}"
    );
    let received: Value = answer.json();
    assert_eq!(received["messages"][0]["event"]["traceparent"], trace);
}

#[tokio::test]
async fn whatever_a_plain_bodys_media_type_is_the_stored_event_can_be_read() {
    let node = Node::new().with_orders().await;
    let long = format!("text/plain; x={}", "y".repeat(20_000));
    for (kind, want) in [
        ("text/plain;\tcharset=utf-8", "text/plain; charset=utf-8"),
        (long.as_str(), "application/octet-stream"),
        ("nonsense", "application/octet-stream"),
    ] {
        let headers = [("content-type", kind)];
        node.submit(TOPIC, &headers, "x").await;
        let event = node.receive().await[0]["event"].take();
        assert_eq!(event["datacontenttype"], want);
        let read = Event::from_json(event.to_string().into());
        assert!(read.is_ok(), "{read:?}");
    }
}
