//! A plugin version is tried on events before a subscription uses it.

use std::fs;

use millrace_tests::{Broker, Client, TestResponse, assert_contains};
use serde_json::{Value, json};

use crate::plugins::hostile::moody;
use crate::scene::{
    cli_stdout, publish, queue, refused, rules, shipped, subscribe, topic, upload, words,
};

const TRY: &str = "/v1/plugins/router/versions/1.0.0/try";

fn order(country: &str) -> Value {
    json!({"data": {"country": country}})
}

#[track_caller]
fn tried(client: &Client, trial: &Value) -> TestResponse {
    client.post(TRY, trial)
}

#[test]
fn each_case_of_a_test_run_has_its_result_and_whether_it_was_expected() {
    let broker = Broker::start();
    let client = broker.client();
    tried(&client, &json!({})).refused(404, "plugin_not_found");
    upload(&client, "router", &moody()).expect(201);
    let case = |kind: &str, expect: Value| json!({"event": {"type": kind}, "expect": expect});
    let cases = [
        case("a", json!({"to": ["good"]})),
        case("a", json!({"to": ["bad"]})),
        case("drop", json!({"to": []})),
        case("fail", json!({"reject": "no_luck"})),
        case("trap", json!({"reject": {"code": "plugin_trap"}})),
        json!({"name": "free", "event": {"id": "7", "type": "unknown"}}),
    ];
    let answer = tried(&client, &json!({"cases": cases, "destinations": ["good"]}));
    let answer = answer.with(200).json();
    assert_eq!(
        (&answer["passed"], &answer["failed"]),
        (&json!(4), &json!(1))
    );
    let results = answer["results"].as_array().expect("a list");
    let expected: Vec<&Value> = results.iter().map(|one| &one["is_expected"]).collect();
    let yes = json!(true);
    assert_eq!(
        expected,
        [&yes, &json!(false), &yes, &yes, &yes, &Value::Null]
    );
    assert!(results[0]["fuel"].as_u64() > Some(10), "{results:?}");
    let free = &results[5];
    assert_eq!(
        (&free["name"], &free["event"]),
        (&json!("free"), &json!("7"))
    );
    assert_eq!(
        free["answer"]["reject"]["code"], "unknown_destination",
        "{free}"
    );
}

#[test]
fn a_plugin_that_remembers_is_found_out() {
    let broker = Broker::start();
    let client = broker.client();
    upload(&client, "router", &moody()).expect(201);
    // One drops what is not in its first batch, the other what it has seen before.
    for kind in ["memory", "known"] {
        let remembers = json!({"event": {"type": kind}, "expect": {"to": ["good"]}});
        let trial = json!({"cases": [remembers, remembers]});
        let answer = tried(&client, &trial).with(200).json();
        let first = &answer["results"][0];
        assert_eq!(
            (&first["answer"], &first["alone"], &first["is_expected"]),
            (&json!({"to": ["good"]}), &json!({"to": []}), &json!(false)),
            "{kind}: {answer}"
        );
    }
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn an_invalid_test_run_is_refused_with_the_reason() {
    let broker = Broker::start();
    let client = broker.client();
    upload(&client, "router", &moody()).expect(201);
    let event = json!({"event": {}});
    for (trial, status, code, pointer) in [
        (json!({}), 422, "out_of_range", "/cases"),
        (
            json!({"cases": vec![event.clone(); 1_001]}),
            422,
            "out_of_range",
            "/cases",
        ),
        (
            json!({"cases": [{"event": 3}]}),
            400,
            "invalid_value",
            "/cases/0/event",
        ),
        (
            json!({"cases": [{"event": {"id": 3}}]}),
            400,
            "invalid_attribute",
            "/cases/0/event/id",
        ),
        (
            json!({"cases": [event], "accepted_at": "now"}),
            400,
            "invalid_value",
            "/accepted_at",
        ),
        (
            json!({"cases": [event], "stored": {"topic": "t"}}),
            400,
            "invalid_value",
            "/stored",
        ),
        (
            json!({"stored": {"topic": "t"}}),
            404,
            "topic_not_found",
            "",
        ),
        (
            json!({"stored": {"topic": "t", "limit": 0}}),
            422,
            "out_of_range",
            "/stored/limit",
        ),
        (json!({"events": []}), 400, "unknown_field", "/events"),
    ] {
        let problem = tried(&client, &trial).refused(status, code);
        assert_eq!(
            problem["pointer"].as_str().unwrap_or(""),
            pointer,
            "{trial}: {problem}"
        );
    }
    // Loops for 100 ms each, alone and together.
    let loops = vec![json!({"event": {"type": "loop"}}); 1_000];
    tried(&client, &json!({"cases": loops})).refused(422, "out_of_range");
    tried(&client, &json!({"cases": [{"event": {}}]})).expect(200);
}

#[test]
fn the_command_tries_a_file_and_the_events_of_a_topic() {
    let broker = Broker::start();
    let client = broker.client();
    upload(&client, "router", &shipped("content-router")).expect(201);
    let cases = json!([{"event": order("fr")}, {"event": order("us")}]);
    let trial = json!({"config": rules(&["fr"]), "destinations": ["eu", "rest"], "cases": cases});
    let file = broker.data().join("orders.json");
    fs::write(&file, trial.to_string()).expect("a file");
    let file = file.to_str().expect("text");
    cli_stdout(
        &broker,
        &["plugin", "try", "router@1.0.0", file, "--update"],
    );
    let written = fs::read_to_string(file).expect("a file");
    let written: Value = serde_json::from_str(&written).expect("JSON");
    let expected = [
        &written["cases"][0]["expect"],
        &written["cases"][1]["expect"],
    ];
    assert_eq!(expected, [&json!({"to": ["eu"]}), &json!({"to": ["rest"]})]);
    cli_stdout(&broker, &["plugin", "try", "router@1.0.0", file]);
    let other = written
        .to_string()
        .replace(r#""to":["rest"]"#, r#""to":["eu"]"#);
    fs::write(file, other).expect("a file");
    let wrong = refused(&broker, &["plugin", "try", "router@1.0.0", file]);
    assert_contains(&wrong, "1 of 2 results differ from the expected ones");

    topic(&client, "orders");
    queue(&client, "all");
    subscribe(&client, "orders", "all", &json!({"to": {"queue": "all"}}));
    ["fr", "us"]
        .iter()
        .for_each(|country| drop(publish(&client, "orders", &json!({"country": country}))));
    let config = rules(&["fr"]).to_string();
    let line = format!("plugin try router@1.0.0 --topic orders --config {config}");
    let line = words(&line);
    let told = cli_stdout(&broker, &[&line[..], &["--output", "json"]].concat());
    let told: Value = serde_json::from_str(&told).expect("JSON");
    let answers = [&told["results"][0]["answer"], &told["results"][1]["answer"]];
    assert_eq!(answers, [&json!({"to": ["eu"]}), &json!({"to": ["rest"]})]);
}
