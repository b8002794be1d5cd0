//! Commands change only what they showed, and report what they changed.

use millrace_tests::{Broker, assert_contains};
use serde_json::json;

use super::cli;
use crate::scene::{counter, get, numbered, publish, queue, subscribe, topic};

#[test]
fn inputs_are_understood_or_their_effect_is_named() {
    let broker = Broker::start();
    let (client, url) = (broker.client(), broker.url());
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        std::fs::write(folder.path().join(name), text).unwrap();
        folder.path().join(name).to_str().unwrap().to_owned()
    };
    queue(&client, "q");
    let exists = cli(url, &["queue", "create", "q", "--kind", "fifo"]).unwrap_err();
    assert_contains(&exists, "default");
    assert_contains(&exists, "another name");
    topic(&client, "t");
    cli(url, &["publish", "t", "{}", "--id", "1001"]).unwrap();
    assert_contains(
        &cli(url, &["explain", "t", "1001"]).unwrap(),
        "event 1001, number 1",
    );
    assert_contains(
        &cli(url, &["explain", "t", "1001"]).unwrap(),
        "subscription:get",
    );
    assert_contains(
        &cli(url, &["topic", "search", "t", "--from-time", "2020-01-31"]).unwrap(),
        "1001",
    );
    assert_contains(
        &cli(url, &["topic", "search", "t", "--to-time", "2020-01-31"]).unwrap(),
        "no match",
    );

    publish(&client, "t", &json!(2));
    for (year, expected) in [(2020, 1), (2999, 0)] {
        let query = format!("topics/t/events?after=1&from_time={year}-01-01T00:00:00Z");
        assert_eq!(
            get(&client, &query)["items"].as_array().unwrap().len(),
            expected
        );
    }

    let events = file("events", &json!([0, 1, 2].map(numbered)).to_string());
    cli(url, &["send", "q", "--batch-file", &events, "--skip", "2"]).unwrap();
    assert_eq!(counter(&client, "q", "ready"), 1);
    let beyond = cli(url, &["send", "q", "--batch-file", &events, "--skip", "4"]);
    assert_contains(&beyond.unwrap_err(), "only 3 events");

    let push = [
        "--push-url",
        "https://shop.example/",
        "--push-paused=true",
        "--push-secret-file",
        &file("empty", "\n"),
    ];
    let created = cli(url, &[&["queue", "create", "hook"], &push[..]].concat());
    assert_contains(&created.unwrap(), "will not be signed");

    let filter = json!({"scope": "message", "match": {"region": [{"exists": false}]}});
    subscribe(
        &client,
        "t",
        "s",
        &json!({"filter": filter, "to": {"queue": "q"}}),
    );
    assert_eq!(publish(&client, "t", &json!("bare"))["deliveries"], 0);

    let schema = json!({"properties": {"total": {"$ref": "#n"}}, "$defs": {"a": {"$anchor": "n", "type": "number"}}});
    client.update("/v1/topics/t", &json!({"schema": schema}));
    client
        .post("/v1/topics/t/messages", &json!({"total": 1}))
        .expect(200);
    client
        .post("/v1/topics/t/messages", &json!({"total": "x"}))
        .expect(422);
}

#[test]
fn half_an_emoji_fails_only_its_entry_of_an_sqs_batch() {
    let broker = Broker::start();
    let client = broker.client();
    queue(&client, "q");
    let entries = r#"[{"Id": "cut", "MessageBody": "\ud83c"}, {"Id": "ok", "MessageBody": "a"}]"#;
    let url = format!("{}/000000000000/q", broker.url());
    let body = format!(r#"{{"QueueUrl": "{url}", "Entries": {entries}}}"#);
    let headers = [
        ("x-amz-target", "AmazonSQS.SendMessageBatch"),
        ("content-type", "application/x-amz-json-1.0"),
    ];
    let sent = client
        .send("POST", "/", &headers, body.as_bytes())
        .with(200)
        .json();
    assert_eq!(sent["Failed"][0]["Code"], "InvalidMessageContents");
    assert_eq!(sent["Successful"][0]["Id"], "ok");
}

#[test]
fn a_batch_with_keys_stops_where_a_full_queue_refuses_it() {
    let broker = Broker::start();
    let client = broker.client();
    let config = json!({"kind": "fifo", "max_entries": 995});
    client.create("/v1/queues/q", &config);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(
        &file,
        json!(Vec::from_iter((0..1_005).map(numbered))).to_string(),
    )
    .unwrap();
    let sent = broker.cli("send q --batch-file").arg(file.path()).run();
    assert_contains(&sent.stderr, "stopped after event 1000");
    assert_contains(&sent.stderr, "995`");
}
