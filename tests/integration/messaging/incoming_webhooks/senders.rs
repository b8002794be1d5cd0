//! The retry periods and the times of the senders.

use std::fs;

use aws_lc_rs::hmac::{self, HMAC_SHA256, Key};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use millrace_tests::Broker;
use serde_json::{Value, json};

use super::{SECRET, deliver, hex, now, open};
use crate::scene::{get, run};

#[test]
fn a_new_topic_deduplicates_for_as_long_as_its_sender_retries() {
    let broker = Broker::start();
    let client = broker.client();
    let window = |topic: &str, config: &Value| {
        client.put(&format!("/v1/topics/{topic}"), config).json()["deduplication_seconds"].take()
    };
    let zoom = json!({"webhook": {"scheme": "zoom"}});

    assert_eq!([window("new", &zoom), window("new", &zoom)], [7_200, 7_200]);
    assert_eq!(
        [window("old", &json!({})), window("old", &zoom)],
        [300, 300]
    );
    assert_eq!(
        window("code", &json!({"webhook": {"scheme": "github"}})),
        300
    );
    let given = json!({"webhook": {"scheme": "zoom"}, "deduplication_seconds": 300});
    assert_eq!(window("given", &given), 300);
}

/// The command has its own copy of the periods, which must agree with the broker's.
#[test]
fn the_plan_and_the_doctor_warn_of_any_shorter_window() {
    let broker = Broker::start();
    let (client, folder) = (broker.client(), tempfile::tempdir().unwrap());
    let command = |line: &str, scheme: &str, window: &str| {
        let webhook = format!("{{scheme: {scheme}, secrets: [{{$env: SECRET}}]}}");
        let file = format!("project: p\ntopics:\n  {scheme}: {{webhook: {webhook}, {window}}}\n");
        fs::write(folder.path().join("millrace.yaml"), file).unwrap();
        let secret = format!("whsec_{}", STANDARD.encode([7; 24]));
        broker
            .cli(line)
            .dir(folder.path())
            .env("SECRET", secret)
            .ok()
    };
    let doctor = || run(&broker, &["doctor"]).text();

    for scheme in ["stripe", "paddle", "shopify", "slack", "zoom", "standard"] {
        assert!(!command("apply", scheme, "").contains("deduplicates for"));
        command("plan --check", scheme, "");
        assert!(!doctor().contains("can store a webhook twice"));

        let period = get(&client, &format!("topics/{scheme}"))["deduplication_seconds"].take();
        let shorter = format!("deduplication_seconds: {}", period.as_u64().unwrap() - 1);
        let advice = format!("set `deduplication_seconds: {period}`");
        assert!(
            command("apply", scheme, &shorter).contains(&advice),
            "{scheme}"
        );
        assert!(
            command("plan", scheme, &shorter).contains(&advice),
            "{scheme}"
        );
        assert!(doctor().contains(&format!("topic {scheme} can store a webhook twice")));
        client.delete(&format!("/v1/topics/{scheme}")).expect(204);
    }
}

#[test]
fn the_time_of_the_sender_is_an_attribute_beside_that_of_the_arrival() {
    let broker = Broker::start();
    let client = broker.client();
    let last_event = || {
        get(&client, "topics/t/events")["items"]
            .as_array()
            .unwrap()
            .last()
            .unwrap()["event"]
            .clone()
    };

    open(&client, &json!({"scheme": "shopify", "secrets": [SECRET]})).expect(201);
    let signature = STANDARD.encode(hmac::sign(&Key::new(HMAC_SHA256, SECRET.as_bytes()), b"{}"));
    let time = "2020-01-02T03:04:05.123456789Z";
    for (id, sent, expected) in [("1", time, json!(time)), ("2", "yesterday", Value::Null)] {
        let headers = [
            ("x-shopify-hmac-sha256", &*signature),
            ("x-shopify-topic", "products/delete"),
            ("x-shopify-shop-domain", "shop.example"),
            ("x-shopify-webhook-id", id),
            ("x-shopify-event-id", "e"),
            ("x-shopify-triggered-at", sent),
        ];
        deliver(&client, "t", &headers, "{}").expect(200);
        let event = last_event();
        assert_eq!(
            (&event["sendertime"], &event["eventid"]),
            (&expected, &json!("e"))
        );
        assert!(event["time"].as_str().unwrap() > time);
    }

    open(&client, &json!({"scheme": "zoom", "secrets": [SECRET]})).expect(200);
    let (body, signed_at) = (
        r#"{"event": "meeting.ended", "event_ts": 1577934245123}"#,
        now().to_string(),
    );
    let signature = format!("v0={}", hex(SECRET, &format!("v0:{signed_at}:{body}")));
    let headers = [
        ("x-zm-signature", &*signature),
        ("x-zm-request-timestamp", &signed_at),
    ];
    deliver(&client, "t", &headers, body).expect(200);
    assert_eq!(last_event()["sendertime"], "2020-01-02T03:04:05.123Z");
}
