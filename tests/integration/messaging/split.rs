//! What third parties send to the publish routes: several records in a body, and unknown parameters.

mod shippers;

use millrace_tests::{Broker, Client, TestResponse};
use serde_json::{Value, json};

use crate::scene::{BATCH, consume, get, jq, queue, queue_with, receive, subscribe, topic};

const TOPIC: &str = "/v1/topics/t/messages?split=true";
const QUEUE: &str = "/v1/queues/q/messages?split=true";

fn post(client: &Client, path: &str, headers: &[(&str, &str)], body: &str) -> TestResponse {
    client.send("POST", path, headers, body.as_bytes())
}

/// One member of each event that the queue `q` holds.
fn received(client: &Client, member: &str) -> Value {
    let messages = receive(client, "q", 100);
    Value::from_iter(messages.iter().map(|it| it["event"][member].clone()))
}

#[test]
fn each_line_passes_the_schema_admission_and_filters_alone() {
    let broker = Broker::start();
    let client = broker.client();
    let admission = json!({"plugin": jq("del(.ip)")});
    let config = json!({"schema": {"required": ["level"]}, "admission": admission});
    client.create("/v1/topics/t", &config);
    queue(&client, "q");
    let filter = json!({"scope": "data", "match": {"level": ["error"]}});
    let config = json!({"filter": filter, "to": {"queue": "q"}});
    subscribe(&client, "t", "errors", &config);
    let body =
        "\u{feff}{\"level\":\"info\"}\r\n\r\n{\"level\":\n{}\n{\"level\":\"error\",\"ip\":1}\n";
    let results = post(&client, TOPIC, &[], body).with(200).json();
    let outcome = |it: &Value| json!([it["line"], it["error"]["code"], it["deliveries"]]);
    let outcomes = Value::from_iter(results["messages"].as_array().unwrap().iter().map(outcome));
    let expected = json!([
        [null, null, 0],
        [3, "malformed_json", null],
        [4, "schema_violation", null],
        [null, null, 1],
    ]);
    assert_eq!(outcomes, expected);
    assert_eq!(received(&client, "data"), json!([{"level": "error"}]));
}

#[test]
fn the_items_of_an_array_share_the_headers_and_have_their_own_ids() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let headers = [
        ("ce-id", "batch"),
        ("ce-type", "log"),
        ("ce-deduplicationid", "once"),
    ];
    for _ in 0..2 {
        post(&client, QUEUE, &headers, "[\n {\"a\": 1},\n [2]\n]").expect(200);
    }
    let parts = |it: &Value| json!(["id", "type", "data"].map(|name| &it["event"][name]));
    let events = Value::from_iter(receive(&client, "q", 10).iter().map(parts));
    let expected = json!([["batch-1", "log", {"a": 1}], ["batch-2", "log", [2]]]);
    assert_eq!(events, expected);
}

#[test]
fn a_retry_gets_the_same_ids_and_a_body_is_split_only_on_request() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let key = [("idempotency-key", "k")];
    let ids = [0, 1].map(|_| {
        let results = post(&client, QUEUE, &key, "1\n2\n").with(200).json();
        [0, 1].map(|at| results["messages"][at]["id"].clone())
    });
    assert!(ids[0] == ids[1] && ids[0][0] != ids[0][1], "{ids:?}");
    client
        .post("/v1/queues/q/messages", &json!([3, 4]))
        .expect(200);
    assert_eq!(received(&client, "data"), json!([1, 2, [3, 4]]));
}

#[test]
fn a_body_that_cannot_be_split_is_refused_whole() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    post(&client, QUEUE, &[], &"1\n".repeat(1_000_000)).refused(413, "batch_too_large");
    post(&client, QUEUE, &[], "\n \n").refused(400, "empty_batch");
    post(&client, QUEUE, &[], "[1, 2,\n3").refused(400, "malformed_json");
    post(&client, QUEUE, &[("content-type", BATCH)], "[]").refused(400, "invalid_parameter");
    assert_eq!(received(&client, "data"), json!([]));
}

#[test]
fn unknown_parameters_are_ignored_only_where_a_setting_allows_it() {
    let broker = Broker::start();
    let client = broker.client();
    let lenient = json!({"ignore_unknown_parameters": true});
    client.create("/v1/topics/t", &lenient);
    queue_with(&client, "q", &lenient);
    topic(&client, "strict");
    let send =
        |to: &str, query: &str| post(&client, &format!("/v1/{to}/messages?{query}"), &[], "1\n2");
    send("topics/strict", "timeout=30s").refused(400, "unknown_parameter");
    for to in ["topics/t", "queues/q"] {
        let results = send(to, "timeout=30s&%zz&split=true").with(200).json();
        assert_eq!(results["messages"].as_array().unwrap().len(), 2);
        send(to, "ordered=perhaps").refused(400, "invalid_parameter");
    }
    assert_eq!(get(&client, "topics/strict/events")["items"], json!([]));
}

#[test]
fn the_settings_for_third_parties_need_format_5() {
    let broker = Broker::start_with_flags(&["--format-version-max", "3"]);
    let client = broker.client();
    let oauth = json!({"token_url": "https://example.com/token", "client_id": "c"});
    let hmac = json!({"header": "x-signature", "attributes": {"shop": "x-shop"}});
    for (kind, config) in [
        ("topics", json!({"ignore_unknown_parameters": true})),
        ("queues", json!({"ignore_unknown_parameters": true})),
        ("topics", json!({"webhook": {"scheme": "slack"}})),
        (
            "topics",
            json!({"webhook": {"scheme": "hmac", "hmac": hmac}}),
        ),
        (
            "queues",
            json!({"push": {"url": "https://example.com/", "oauth": oauth}}),
        ),
    ] {
        let refusal = client.put(&format!("/v1/{kind}/x"), &config);
        assert_eq!(refusal.code(), "upgrade_first", "{config}");
    }
}

#[test]
fn a_split_of_large_records_is_stored_in_order_up_to_32_mib() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let line = |number: u32| json!({"n": number, "text": "x".repeat(500_000)}).to_string() + "\n";
    let lines = |count| String::from_iter((0..count).map(line));

    post(&client, QUEUE, &[], &lines(68)).refused(413, "batch_too_large");
    let summary = post(&client, QUEUE, &[], &lines(67)).with(200).json();
    assert_eq!(summary["accepted"], 67);

    let messages = consume(&client, "q", 67);
    let numbers = messages
        .iter()
        .map(|message| &message["event"]["data"]["n"]);
    assert!(numbers.eq(&Vec::from_iter((0..67).map(Value::from))));
}
