//! Schemas of topics: each draft by its own rules, ECMA 262 patterns, and refusals.

use serde_json::{Value, json};

use super::rig::{JSON, Node, TestResponse};

async fn topic(node: &Node, schema: &Value) -> TestResponse {
    node.put("/v1/topics/orders", &json!({ "schema": schema }))
        .await
}

/// Publishes data under a schema, and returns the status.
async fn publish(node: &Node, data: &Value) -> u16 {
    let path = "/v1/topics/orders/messages";
    let answer = node.call("POST", path, JSON, data.to_string()).await;
    assert!([200, 422].contains(&answer.status), "{answer:?}");
    answer.status
}

#[tokio::test]
async fn a_schema_is_read_by_the_draft_that_it_names() {
    let node = Node::new().with_orders().await;
    let draft = |uri: &str, rest: Value| {
        let mut schema = rest;
        schema["$schema"] = json!(uri);
        schema
    };
    let seventh = "http://json-schema.org/draft-07/schema#";
    let reference = json!({"definitions": {"text": {"type": "string"}},
        "properties": {"a": {"$ref": "#/definitions/text", "maxLength": 1}}});
    let tuple =
        json!({"items": [{"type": "integer"}, {"type": "string"}], "additionalItems": false});
    let prefix = json!({"prefixItems": [{"type": "integer"}], "items": false});
    let exclusive = json!({"minimum": 3, "exclusiveMinimum": true});
    for (schema, good, bad) in [
        // Beside a reference nothing counts in draft 7, and all does since 2019-09.
        (
            draft(seventh, reference.clone()),
            json!({"a": "long"}),
            json!({"a": 1}),
        ),
        (reference, json!({"a": "x"}), json!({"a": "long"})),
        (
            draft(seventh, tuple.clone()),
            json!([1, "a"]),
            json!([1, 2]),
        ),
        (
            draft(
                "https://json-schema.org/draft/2019-09/schema",
                tuple.clone(),
            ),
            json!([1, "a"]),
            json!([1, "a", 2]),
        ),
        (
            draft("http://json-schema.org/draft-06/schema#", tuple),
            json!([1]),
            json!(["a"]),
        ),
        (
            draft("https://json-schema.org/draft/2020-12/schema", prefix),
            json!([1]),
            json!([1, 2]),
        ),
        (
            draft("http://json-schema.org/draft-04/schema#", exclusive),
            json!(4),
            json!(3),
        ),
    ] {
        topic(&node, &schema).await.expect(200);
        assert_eq!(publish(&node, &good).await, 200, "{good} under {schema}");
        assert_eq!(publish(&node, &bad).await, 422, "{bad} under {schema}");
    }
}

#[tokio::test]
async fn a_draft_that_is_not_known_is_refused_with_its_place() {
    let node = Node::new().with_orders().await;
    let unknown = json!({"$schema": "http://json-schema.org/draft-05/schema#"});
    let inner = json!({"$id": "urn:a", "$schema": "urn:mine", "maximum": 1});
    for (schema, pointer) in [
        (unknown, "/schema/$schema"),
        (json!({"$schema": ""}), "/schema/$schema"),
        (
            json!({"$defs": {"a/b": inner}}),
            "/schema/$defs/a~1b/$schema",
        ),
    ] {
        let problem = topic(&node, &schema).await.with(422).json();
        assert_eq!(problem["code"], "invalid_schema", "{schema}");
        assert_eq!(problem["pointer"], pointer, "{schema}");
    }
    let data = json!({"const": {"$schema": "urn:data"}});
    topic(&node, &data).await.expect(200);
    assert_eq!(publish(&node, &json!({"$schema": "urn:data"})).await, 200);
}

#[tokio::test]
async fn patterns_look_around_and_back() {
    let node = Node::new().with_orders().await;
    for (pattern, good, bad) in [
        (r"^(?=.*\d)(?=.*[A-Z]).{8,}$", "Passw0rdX", "password1"),
        (r"^(?!internal-)", "public-1", "internal-1"),
        (r"^(\w+) \1$", "again again", "again and"),
        (r"(?<=EUR )\d+", "EUR 12", "USD 12"),
    ] {
        topic(&node, &json!({ "pattern": pattern }))
            .await
            .expect(200);
        assert_eq!(
            publish(&node, &json!(good)).await,
            200,
            "{good} under {pattern}"
        );
        assert_eq!(
            publish(&node, &json!(bad)).await,
            422,
            "{bad} under {pattern}"
        );
    }
    let wrong = topic(&node, &json!({"properties": {"a": {"pattern": "("}}})).await;
    assert_eq!(
        wrong.with(422).json()["pointer"],
        "/schema/properties/a/pattern"
    );
}

#[tokio::test]
async fn a_pattern_that_backtracks_without_end_is_cut_off() {
    let node = Node::new().with_orders().await;
    let schema = json!({"items": {"pattern": r"^(a|a|b)*\1$"}});
    topic(&node, &schema).await.expect(200);
    let hostile = json!([format!("{}!", "a".repeat(60))]);
    assert_eq!(publish(&node, &hostile).await, 422);
}

/// Data in so many arrays.
fn nested(levels: usize, innermost: Value) -> Value {
    (0..levels).fold(innermost, |data, _| json!([data]))
}

/// So many definitions, each made of a reference to the next one.
fn chained(count: usize, link: impl Fn(Value) -> Value, last: Value) -> Value {
    let next = |at: usize| json!({ "$ref": format!("#/$defs/{}", at + 1) });
    let mut definitions: serde_json::Map<_, _> = (0..count)
        .map(|at| (at.to_string(), link(next(at))))
        .collect();
    definitions.insert(count.to_string(), last);
    json!({"$defs": definitions, "$ref": "#/$defs/0"})
}

#[tokio::test]
async fn a_schema_can_refer_to_itself() {
    let node = Node::new().with_orders().await;
    let tree = json!({"type": "object", "additionalProperties": {"$ref": "#"}});
    let either = json!({"anyOf": [{"type": "number"}, {"type": "array", "items": {"$ref": "#"}}]});
    let named = json!({"definitions": {"List<a/b>": {"type": "array"}},
        "$ref": "#/definitions/List%3Ca~1b%3E"});
    for (schema, good, bad) in [
        (tree, json!({"a": {"b": {}}}), json!({"a": {"b": 1}})),
        (either, nested(100, json!(1)), nested(100, json!("x"))),
        (named, json!([]), json!(1)),
    ] {
        topic(&node, &schema).await.expect(200);
        assert_eq!(publish(&node, &good).await, 200, "{good} under {schema}");
        assert_eq!(publish(&node, &bad).await, 422, "{bad} under {schema}");
    }
}

#[tokio::test]
async fn schema_references_delay_no_request_and_do_not_overflow_the_stack() {
    let node = Node::new().with_orders().await;
    let items = json!({"items": {"$ref": "#"}});
    let kinds = json!({"type": ["array", "number"], "anyOf": [items, items]});
    let twice = |next: Value| json!({"allOf": [{"items": next}, {"items": next}]});
    let again = |next: Value| json!({"anyOf": [{"items": next}], "unevaluatedItems": false});
    let same = |next: Value| next;
    for (schema, data) in [
        (json!({"allOf": [items, items]}), nested(100, json!(1))),
        (kinds.clone(), nested(16, json!("x"))),
        (kinds, nested(100, json!("x"))),
        (chained(60, twice, json!({})), nested(60, json!(1))),
        (chained(60, again, json!({})), nested(60, json!(1))),
        (
            chained(400, same, json!({"items": {"$ref": "#"}})),
            nested(100, json!(1)),
        ),
    ] {
        topic(&node, &schema).await.expect(200);
        assert_eq!(publish(&node, &data).await, 422, "{schema}");
    }
}

#[tokio::test]
async fn references_are_followed_where_no_connection_waits() {
    let node = Node::new().with_orders().await;
    let items = json!({"items": {"$ref": "#"}});
    let schema = json!({"type": ["array", "number"], "anyOf": [items, items]});
    topic(&node, &schema).await.expect(200);
    assert_eq!(publish(&node, &json!([1])).await, 200, "it is compiled now");
    let slow = nested(18, json!("x"));
    tokio::select! {
        biased;
        _ = publish(&node, &slow) => panic!("the only thread was held up"),
        answer = node.get("/v1/topics/orders") => drop(answer.with(200)),
    }
}

#[tokio::test]
async fn wrong_data_takes_little_time_and_memory_however_much_is_wrong() {
    let node = Node::new().with_orders().await;
    let names: Vec<_> = (0..2_000).map(|name| name.to_string()).collect();
    let note = "x".repeat(50_000);
    for (items, item) in [
        (
            json!({"allOf": vec![json!({"type": "string"}); 2_000]}),
            json!(1),
        ),
        (json!({ "required": names }), json!({})),
        (
            json!({"not": {"type": "number", "$comment": note}}),
            json!(1),
        ),
    ] {
        topic(&node, &json!({ "items": items })).await.expect(200);
        let data = json!(vec![item; 20_000]);
        let refused =
            tokio::time::timeout(std::time::Duration::from_secs(60), publish(&node, &data));
        assert_eq!(refused.await.expect("the validation is cut off"), 422);
    }
}

#[tokio::test]
async fn references_that_cannot_be_followed_are_refused_with_their_place() {
    let node = Node::new().with_orders().await;
    let both = |next: Value| json!({"allOf": [next, next]});
    let inner = json!({"$id": "urn:a", "$ref": "#/$defs/b"});
    for (schema, pointer) in [
        (json!({"allOf": [{"$ref": "#"}]}), "/schema"),
        (chained(60, both, json!({})), "/schema"),
        (json!({"items": {"$ref": "#name"}}), "/schema/items/$ref"),
        (json!({"$dynamicRef": "#name"}), "/schema/$dynamicRef"),
        (
            json!({"$defs": {"default": inner, "b": {}}}),
            "/schema/$defs/default/$ref",
        ),
    ] {
        let problem = topic(&node, &schema).await.with(422).json();
        assert_eq!(problem["code"], "invalid_schema", "{schema}");
        assert_eq!(problem["pointer"], pointer, "{schema}");
    }
    let alone = json!({"properties": {"a": {"$id": "urn:a", "type": "string"}}});
    topic(&node, &alone).await.expect(200);
}
