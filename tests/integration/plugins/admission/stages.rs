//! Filters, transforms and pipelines at admission.

use std::fs;
use std::path::Path;

use millrace_tests::{Broker, Client, TestResponse};
use serde_json::{Value, json};

use crate::scene::{STRUCTURED, cli_stdout, get, jq, post_all, publish, queue_with, topic, words};

const CARD: &str = "4111x1111x1111x1111";

fn admit(client: &Client, stages: &[Value]) -> TestResponse {
    let admission = json!({"plugin": stages[0], "then": stages[1..]});
    client.put("/v1/topics/t", &json!({ "admission": admission }))
}

fn post(client: &Client, data: &Value) -> TestResponse {
    client.post("/v1/topics/t/messages", data)
}

fn stored(client: &Client) -> Vec<Value> {
    let page = get(client, "topics/t/events");
    let items = page["items"].as_array().unwrap();
    items.iter().map(|it| it["event"].clone()).collect()
}

fn has_card(path: &Path) -> bool {
    if let Ok(entries) = fs::read_dir(path) {
        return entries.flatten().any(|it| has_card(&it.path()));
    }
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).contains(CARD)
}

#[test]
fn a_pipeline_of_any_stateless_stages_changes_events_before_they_are_stored() {
    let broker = Broker::start();
    let client = broker.client();
    let filler = r#"{"attributes":{"partitionkey":"/id"}}"#;
    let line = format!(
        "topic create t --admission-jq del(.card) --admission attribute-filler@1.0.0 \
         --admission-config {filler} --admission-jq .+{{ok:true}}"
    );
    cli_stdout(&broker, &words(&line));
    publish(&client, "t", &json!({"id": 7, "card": CARD}));
    let event = &stored(&client)[0];
    assert_eq!(event["data"], json!({"id": 7, "ok": true}));
    assert_eq!(event["partitionkey"], "7");
    let problem = post(&client, &json!({})).refused(422, "refused_by_admission");
    assert_eq!(problem["pointer"], "/data/id", "{problem}");

    cli_stdout(&broker, &["topic", "update", "t", "--key-required"]);
    let stages = get(&client, "topics/t")["admission"]["then"].clone();
    assert_eq!(stages.as_array().map(Vec::len), Some(2));
    let single = admit(&client, &[jq(".")]).with(200).json();
    assert_eq!(single["admission"], json!({"plugin": jq(".")}));
    let problem = admit(&client, &vec![jq("."); 9]).refused(422, "out_of_range");
    assert_eq!(problem["pointer"], "/admission/then");
}

#[test]
fn anything_but_one_plain_output_refuses_the_event() {
    let broker = Broker::start();
    let client = broker.client();
    topic(&client, "t");
    let (refused, failed) = ((422, "refused_by_admission"), (503, "admission_failed"));
    for (expression, (status, code), words) in [
        ("select(.paid)", refused, "no output"),
        (r#"error("no total")"#, refused, "jq_error: no total"),
        ("., .", failed, "several outputs"),
        (r#"to("eu")"#, failed, "a destination"),
        ("delay(5)", failed, "a delay"),
        (r#"set_attr("A" + "!"; 1)"#, failed, "could quote"),
    ] {
        admit(&client, &[jq(expression)]).expect(200);
        let problem = post(&client, &json!({})).refused(status, code);
        assert!(problem.to_string().contains(words), "{problem}");
    }
    assert!(stored(&client).is_empty());
    for name in ["content-router", "event-counter"] {
        let stage = json!({"name": name, "version": "1.0.0"});
        let problem = admit(&client, &[jq("."), stage]).refused(422, "wrong_world");
        assert_eq!(problem["pointer"], "/admission/then/0");
    }
}

#[test]
fn the_original_is_in_no_log_file_or_error() {
    let mut broker = Broker::start();
    let client = broker.client();
    let expression = "debug | if .bad then error(.card) else del(.card) end";
    admit(&client, &[jq(expression)]).expect(201);
    let event = |id: &str, is_bad: bool| {
        json!({"specversion": "1.0", "id": id, "source": "/", "type": "t",
            "data": {"card": CARD, "bad": is_bad}})
    };
    let events = [event("good", false), event("bad", true)];
    let results = json!(post_all(&client, "topics/t", Some("key"), events));
    assert_eq!(results[1]["error"]["errors"][0]["code"], "jq_error");
    assert_eq!(stored(&client)[0]["data"], json!({"bad": false}));

    queue_with(&client, "tx", &json!({"transactions": {}}));
    let messages = json!({"messages": [{"to": {"topic": "t"}, "event": event("tx", false)}]});
    let prepared = client.post("/v1/queues/tx/transactions", &messages);
    prepared.refused(422, "conflicting_settings");

    let lines = cli_stdout(&broker, &["plugin", "logs", "jq@1.1.0"]);
    assert!(lines.contains("withheld"), "{lines}");
    broker.stop();
    for text in [results.to_string(), lines, broker.log()] {
        assert!(!text.contains(CARD), "{text}");
    }
    assert!(!has_card(broker.data()));
}

#[test]
fn admission_refuses_events_that_a_transform_cannot_read_or_would_merge() {
    let broker = Broker::start();
    let client = broker.client();
    admit(&client, &[jq("del(.user.card)")]).expect(201);
    for (rest, code) in [
        (r#""data":{"user":{"card":1},"user":{}}"#, "repeated_name"),
        (r#""data":{},"messagetexts":"{}""#, "protocol_texts"),
        (r#""data":{"a":[{"b":"c:"},{"b":1e400}]}"#, ""),
    ] {
        let event = format!(r#"{{"specversion":"1.0","id":"1","source":"/","type":"t",{rest}}}"#);
        let response = client.post_as("/v1/topics/t/messages", STRUCTURED, event.as_bytes());
        assert_eq!(
            response.json()["errors"][0]["code"].as_str().unwrap_or(""),
            code
        );
    }
    let config = json!({"admission": {"plugin": jq(".")}, "content_deduplication": true});
    client
        .put("/v1/topics/t", &config)
        .refused(422, "conflicting_settings");

    let shadow = json!({"admission_canary": {"plugin": jq("."), "share_percent": 0}});
    client.create("/v1/topics/u", &shadow);
    queue_with(&client, "tx", &json!({"transactions": {}}));
    let event = json!({"specversion": "1.0", "id": "1", "source": "/", "type": "t"});
    let messages = json!({"messages": [{"to": {"topic": "u"}, "event": event}]});
    client
        .post("/v1/queues/tx/transactions", &messages)
        .expect(201);
}

#[test]
fn a_pipeline_is_backtested_deployed_and_rolled_back() {
    let broker = Broker::start();
    let client = broker.client();
    admit(&client, &[jq("del(.a)"), jq("del(.b)")]).expect(201);
    let data = json!({"a": 1, "b": 2, "c": 3});
    publish(&client, "t", &data);
    let run = |line: &str| cli_stdout(&broker, &words(line));
    let version = "--jq del(.c) --jq . --on t/@admission";
    let report = run(&format!("plugin backtest {version}"));
    assert!(report.contains("1 changed"), "{report}");
    run(&format!("plugin deploy {version}"));
    publish(&client, "t", &data);
    run("plugin rollback t/@admission");
    publish(&client, "t", &data);
    let all = Value::from_iter(stored(&client).iter().map(|it| it["data"].clone()));
    assert_eq!(all, json!([{"c": 3}, {"a": 1, "b": 2}, {"c": 3}]));
}

#[test]
fn stages_and_webhooks_need_format_3() {
    let broker = Broker::start_with_flags(&["--format-version-max", "2"]);
    let client = broker.client();
    assert_eq!(admit(&client, &[jq(".")]).code(), "upgrade_first");
    let webhook = json!({"webhook": {"scheme": "github", "secrets": ["s"]}});
    assert_eq!(client.put("/v1/topics/t", &webhook).code(), "upgrade_first");
}
