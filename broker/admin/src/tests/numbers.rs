//! Numbers in request bodies: whole ones in any form, and none that is stored as another.

use serde_json::{Value, json};

use super::rig::{JSON, Node, TestResponse};

/// A schema of the served document, its references followed.
fn resolved<'a>(document: &'a Value, schema: &'a Value) -> &'a Value {
    let place = schema["$ref"].as_str();
    let found = place.and_then(|place| document.pointer(place.trim_start_matches('#')));
    found.unwrap_or(schema)
}

/// The places of whole numbers in a schema, as bodies in which `VALUE` stands for the number.
fn bodies(document: &Value, schema: &Value) -> Vec<String> {
    let properties = resolved(document, schema)["properties"].as_object();
    let found = properties
        .into_iter()
        .flatten()
        .flat_map(|(name, property)| {
            let kind = &property["type"];
            let is_whole = |kind: &Value| kind == "integer";
            if is_whole(kind)
                || kind
                    .as_array()
                    .is_some_and(|kinds| kinds.iter().any(is_whole))
            {
                return vec![format!("{{\"{name}\":VALUE}}")];
            }
            let choices = property["oneOf"].as_array().into_iter().flatten();
            let inner = choices.chain([property]);
            let inner = inner.flat_map(|inner| bodies(document, inner));
            inner.map(|body| format!("{{\"{name}\":{body}}}")).collect()
        });
    found.collect()
}

/// Each call with a JSON body, and its bodies.
fn calls(document: &Value) -> Vec<(String, String, Vec<String>)> {
    let paths = document["paths"].as_object().expect("paths");
    let operations = paths.iter().flat_map(|(path, item)| {
        let item = item.as_object().expect("operations").iter();
        item.map(move |(method, operation)| (path, method, operation))
    });
    let with_bodies = operations.map(|(path, method, operation)| {
        let schema = &operation["requestBody"]["content"]["application/json"]["schema"];
        let path = path
            .split('/')
            .map(|part| if part.starts_with('{') { "x" } else { part });
        let path = path.collect::<Vec<_>>().join("/");
        (method.to_uppercase(), path, bodies(document, schema))
    });
    with_bodies
        .filter(|(_, _, bodies)| !bodies.is_empty())
        .collect()
}

// Long polls pass on a clock that jumps.
#[tokio::test(start_paused = true)]
async fn a_whole_number_of_any_body_may_have_a_fraction_of_zero() {
    let document: Value =
        serde_json::from_slice(&crate::openapi::text(crate::routes::all())).expect("JSON");
    let node = Node::new();
    let mut seen = 0;
    for (method, path, bodies) in calls(&document) {
        if path.ends_with("/messages") {
            continue;
        }
        for body in bodies {
            for (value, is_taken) in [("30.0", true), ("3e1", true), ("30.5", false)] {
                let text = body.replace("VALUE", value);
                let answer = node.call(&method, &path, JSON, text.clone()).await;
                let problem = answer.json();
                let detail = problem["detail"].as_str().unwrap_or("");
                let is_refused = detail.ends_with(", not 30.5");
                assert_eq!(is_refused, !is_taken, "{method} {path} {text}: {problem}");
            }
            seen += 1;
        }
    }
    assert!(seen > 15, "{seen} whole numbers in bodies");
}

async fn subscription(node: &Node, body: &str) -> TestResponse {
    let path = "/v1/topics/orders/subscriptions/all";
    node.call("PUT", path, JSON, body.to_owned()).await
}

#[tokio::test]
async fn a_stored_number_is_the_one_that_was_sent_or_refused_with_its_place() {
    let node = Node::new().with_orders().await;
    let policy = |number: &str| {
        format!(
            r#"{{"filter":{{"match":{{"v":[{number}]}},"scope":"data"}},"to":{{"queue":"work"}}}}"#
        )
    };
    for number in [
        "18446744073709551616",
        "-9223372036854775809",
        "1e400",
        "0.12345678901234567890123",
    ] {
        let refused = subscription(&node, &policy(number)).await.with(400).json();
        assert_eq!(refused["code"], "invalid_value", "{refused}");
        assert_eq!(refused["pointer"], "/filter/match/v/0", "{refused}");
        let topic = format!(r#"{{"schema":{{"properties":{{"a":{{"maximum":{number}}}}}}}}}"#);
        let refused = node.call("PUT", "/v1/topics/orders", JSON, topic).await;
        let refused = refused.with(400).json();
        assert_eq!(
            refused["pointer"], "/schema/properties/a/maximum",
            "{refused}"
        );
    }
    for number in [
        "18446744073709551615",
        "-9223372036854775808",
        "1e300",
        "0.1",
    ] {
        let stored = subscription(&node, &policy(number)).await.with(200).json();
        let want: Value = serde_json::from_str(number).expect("a number");
        assert_eq!(stored["filter"]["match"]["v"], json!([want]));
    }
}

#[tokio::test]
async fn valid_json_is_never_called_malformed() {
    let node = Node::new();
    let deep = format!("{{\"schema\":{}{}}}", "[".repeat(200), "]".repeat(200));
    for (body, pointer) in [
        (r#"{"schema":{"maximum":1e400}}"#, "/schema/maximum"),
        (r#"{"schema":{"title":"\ud800"}}"#, "/schema/title"),
        (r#"{"max_message_bytes":1e400}"#, "/max_message_bytes"),
        (deep.as_str(), "/schema/0/0"),
    ] {
        let refused = node
            .call("PUT", "/v1/topics/t", JSON, body.to_owned())
            .await;
        let problem = refused.with(400).json();
        assert_eq!(problem["code"], "invalid_value", "{body}: {problem}");
        let found = problem["pointer"].as_str().expect("a place");
        assert!(found.starts_with(pointer), "{body}: {problem}");
    }
}
