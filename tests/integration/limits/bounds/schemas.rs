//! Budgets of schemas: when they are compiled, and when they check data.

use millrace_tests::{TestResponse, assert_contains};
use serde_json::{Map, Value, json};

use super::monitor::Monitored;
use crate::scene::BATCH;

fn put(node: &Monitored, schema: &Value) -> TestResponse {
    node.client
        .put("/v1/topics/t", &json!({ "schema": schema }))
}

fn publish(node: &Monitored, data: &Value) -> TestResponse {
    node.client.post("/v1/topics/t/messages", data)
}

fn all_of(count: usize, part: impl Fn(usize) -> Value) -> Value {
    json!({"allOf": (0..count).map(part).collect::<Vec<_>>()})
}

/// Applies `leaf` to one value 2 to the power of `levels` times.
fn doubled(levels: usize, leaf: Value) -> Value {
    let level = |at: usize| {
        let below = json!({ "$ref": format!("#/$defs/d{}", at - 1) });
        (format!("d{at}"), json!({"allOf": [below, below]}))
    };
    let mut definitions: Map<_, _> = (1..=levels).map(level).collect();
    definitions.insert("d0".to_owned(), leaf);
    json!({"$defs": definitions, "$ref": format!("#/$defs/d{levels}")})
}

#[test]
fn a_schema_that_would_compile_to_gigabytes_is_refused_first() {
    let node = Monitored::start();
    let minimums = |count| all_of(count, |at| json!({ "minimum": at }));
    let mut long_id = minimums(10_000);
    long_id["$id"] = json!(format!("urn:{}", "k".repeat(200_000)));
    let spelled = |at: usize| (0..12).map(move |bit| ["a", "%61"][(at >> bit) & 1]);
    let mut spellings = all_of(
        4_000,
        |at| json!({"$ref": format!("#/$defs/{}", spelled(at).collect::<String>())}),
    );
    spellings["$defs"] = json!({"a".repeat(12): minimums(8_000)});
    let closed = |inner, _| json!({"allOf": [inner], "unevaluatedProperties": false});
    let mut expanded = doubled(40, json!({}));
    expanded["unevaluatedProperties"] = json!(false);
    for schema in [
        json!({"properties": {"k".repeat(200_000): minimums(15_000)}}),
        all_of(2_000, |at| json!({ "pattern": format!(".{{200}}{at}") })),
        all_of(
            2_000,
            |at| json!({"patternProperties": {format!("a+{at}"): true}}),
        ),
        json!({"pattern": "(?!a).{200}b".repeat(1_000)}),
        json!({"pattern": "a".repeat(20_000)}),
        (0..40).fold(json!({}), closed),
        long_id,
        spellings,
        expanded,
    ] {
        node.in_little_memory(|| put(&node, &schema))
            .refused(422, "invalid_schema");
    }
}

#[test]
fn a_large_ordinary_schema_is_accepted_and_names_the_wrong_field() {
    let node = Monitored::start();
    // The broker's own API: some hundred types with references, unions and patterns.
    let api = node.client.read("/openapi.json");
    let types = api["components"]["schemas"].to_string();
    let types: Value =
        serde_json::from_str(&types.replace("#/components/schemas/", "#/$defs/")).expect("JSON");
    let names = types.as_object().expect("schemas by name").keys();
    let mut properties: Map<_, _> = names
        .map(|name| (name.clone(), json!({ "$ref": format!("#/$defs/{name}") })))
        .collect();
    let pattern = |at| json!({ "pattern": format!("^[a-z]([-a-z0-9]{{0,61}}[a-z0-9])?/{at}$") });
    properties.extend((0..300).map(|at| (format!("label{at}"), pattern(at))));
    properties.insert(
        "text".to_owned(),
        json!({"pattern": r"^(?!\s*$)", "maxLength": 500_000}),
    );
    properties.insert("ids".to_owned(), json!({"uniqueItems": true}));
    put(&node, &json!({"$defs": types, "properties": properties})).expect(201);
    let ids: Vec<_> = (0..50_000).collect();
    publish(
        &node,
        &json!({"label7": "a/7", "text": "x".repeat(400_000), "ids": ids}),
    )
    .expect(200);
    let problem = publish(&node, &json!({"label7": "a/8"})).refused(422, "schema_violation");
    assert_eq!(problem["pointer"], "/data/label7");
}

#[test]
fn errors_do_not_copy_long_names_or_large_values() {
    let node = Monitored::start();
    let lists = json!({"additionalProperties": {"items": {"type": "string"}}});
    let long_name = json!({"k".repeat(32_000): vec![0; 16_000]});
    let alternatives = json!({"anyOf": vec![json!({"type": "string"}); 2_000]});
    let constant = json!({"items": {"const": "k".repeat(100_000)}});
    for (schema, data) in [
        (&lists, &long_name),
        (&alternatives, &json!(vec![json!({"a": 0}); 7_000])),
        (&constant, &json!(vec![0; 20_000])),
    ] {
        assert!(put(&node, schema).status < 300);
        let response = node.in_little_memory(|| publish(&node, data));
        assert!(response.body.len() < 32 * 1024, "{}", response.body.len());
        response.refused(422, "schema_violation");
    }
    let warning = json!({"schema": lists, "schema_mode": "warn"});
    node.client.update("/v1/topics/t", &warning);
    publish(&node, &long_name).expect(200);
    let log = node.broker.log();
    let line = log
        .lines()
        .find(|line| line.contains("violates the schema"));
    assert!(line.is_some_and(|line| line.contains("/data/kkk") && line.len() < 4_096));
}

#[test]
fn keywords_that_read_all_of_a_value_count_by_its_size() {
    let node = Monitored::start();
    let (numbers, text) = (
        json!((0..50_000).collect::<Vec<_>>()),
        json!("a".repeat(500_000)),
    );
    // Distinct arrays without leaves, to which the validator gives one hash.
    let brackets =
        |at: usize| (0..14).map(move |bit| [json!([]), json!([[]])][(at >> bit) & 1].clone());
    let colliding: Vec<Vec<_>> = (0..4_000).map(|at| brackets(at).collect()).collect();
    let backtracking = json!({"items": {"not": {"pattern": r"^(a|a)*\1b"}}});
    for (schema, data) in [
        (doubled(16, json!({"uniqueItems": true})), &numbers),
        (all_of(2_000, |_| json!({"uniqueItems": true})), &numbers),
        (json!({"uniqueItems": true}), &json!(colliding)),
        (doubled(16, json!({"minLength": 400_000})), &text),
        (doubled(16, json!({"pattern": "a+$"})), &text),
        (doubled(16, json!({"format": "uri-reference"})), &text),
        (doubled(16, json!({"const": numbers})), &numbers),
        (backtracking, &json!(vec!["a".repeat(10); 20_000])),
    ] {
        assert!(put(&node, &schema).status < 300);
        let problem = publish(&node, data).refused(422, "schema_violation");
        assert_contains(&problem["detail"].to_string(), "too many steps");
    }
}

#[test]
fn the_checks_of_one_request_share_a_budget_and_do_not_delay_another_account() {
    let node = Monitored::start();
    let client = &node.client;
    client.create("/v1/accounts/111111111111", &json!({}));
    let other = "/v1/topics/111111111111:t";
    client.create(other, &json!({"schema": {"pattern": "^a"}}));
    // For a string, each `format` counts as many looks, and takes no time: it only annotates.
    put(&node, &doubled(12, json!({"format": "email"}))).expect(201);
    let event = |data: Value| json!({"specversion": "1.0", "id": "1", "source": "/s", "type": "t", "data": data});
    let batch = json!(vec![event(json!("a".repeat(800))); 100]).to_string();
    let heavy = || client.post_as("/v1/topics/t/messages", BATCH, batch.as_bytes());
    let results = heavy().json()["messages"].take();
    assert!(results[0]["error"].is_null(), "{}", results[0]);
    assert_eq!(results[99]["error"]["code"], "schema_violation");

    put(&node, &doubled(17, json!({}))).expect(200);
    let batch = json!(vec![event(json!(1)); 3]).to_string();
    let heavy = || client.post_as("/v1/topics/t/messages", BATCH, batch.as_bytes());
    let light = || {
        client
            .post(&format!("{other}/messages"), &json!(1))
            .expect(200);
    };
    let refused = || {
        client
            .post(&format!("{other}/messages"), &json!("b"))
            .expect(422);
    };
    light();
    // A refused event needs no sync of the disk, which could outlast the heavy request.
    node.serves_meanwhile(heavy, refused).expect(200);
}
