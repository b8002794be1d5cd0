//! The facts of an OpenAPI document: operations, parameters, statuses, headers, media types, and
//! the fields, types and values of schemas.

use std::collections::BTreeSet;

use millrace_tests::repository;
use serde_json::{Value, json};

use super::{Facts, lost};
use crate::released::read;

pub(super) fn facts(document: &Value) -> Facts {
    let mut walk = Walk {
        document,
        facts: Facts::new(),
        visited: BTreeSet::new(),
    };
    for (path, item) in members(&document["paths"]) {
        for (method, operation) in members(item) {
            walk.operation(&format!("{} {path}", method.to_uppercase()), operation);
        }
    }
    walk.facts
}

fn members(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

/// Clients rely on opposite things in the two directions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Direction {
    /// An optional field must stay optional.
    Request,
    /// A required field must stay required.
    Response,
}

struct Walk<'a> {
    document: &'a Value,
    facts: Facts,
    visited: BTreeSet<(&'a str, Direction)>,
}

impl<'a> Walk<'a> {
    fn operation(&mut self, at: &str, operation: &'a Value) {
        self.facts
            .insert(format!("{at}: operation {}", operation["operationId"]));
        for parameter in items(&operation["parameters"]) {
            let at = format!("{at} {} {}", parameter["in"], parameter["name"]);
            if parameter["required"] != true {
                self.facts.insert(format!("{at}: optional"));
            }
            self.schema(&at, &parameter["schema"], Direction::Request);
        }
        for (media_type, content) in members(&operation["requestBody"]["content"]) {
            self.schema(
                &format!("{at} body {media_type}"),
                &content["schema"],
                Direction::Request,
            );
        }
        for (status, response) in members(&operation["responses"]) {
            let response = self.target(response).map_or(response, |(_, target)| target);
            self.facts.insert(format!("{at} {status}: exists"));
            for (name, part) in members(&response["content"]).chain(members(&response["headers"])) {
                self.schema(
                    &format!("{at} {status} {name}"),
                    &part["schema"],
                    Direction::Response,
                );
            }
        }
    }

    /// The pointer in `$ref`, and the value that it names.
    fn target(&self, value: &'a Value) -> Option<(&'a str, &'a Value)> {
        let pointer = value["$ref"].as_str()?.strip_prefix('#')?;
        Some((pointer, self.document.pointer(pointer)?))
    }

    fn schema(&mut self, at: &str, schema: &'a Value, direction: Direction) {
        self.facts.insert(format!("{at}: exists"));
        for keyword in ["$ref", "type", "format", "const"] {
            if let Some(value) = schema.get(keyword) {
                self.facts.insert(format!("{at}: {keyword} {value}"));
            }
        }
        self.facts
            .extend(items(&schema["enum"]).map(|value| format!("{at}: value {value}")));
        if let Some((pointer, target)) = self.target(schema)
            && self.visited.insert((pointer, direction))
        {
            self.schema(pointer, target, direction);
        }
        for (name, field) in members(&schema["properties"]) {
            let at = format!("{at}.{name}");
            match (direction, items(&schema["required"]).any(|it| it == name)) {
                (Direction::Request, false) => self.facts.insert(format!("{at}: optional")),
                (Direction::Response, true) => self.facts.insert(format!("{at}: required")),
                _ => false,
            };
            self.schema(&at, field, direction);
        }
        for keyword in ["items", "additionalProperties"] {
            if schema[keyword].is_object() {
                self.schema(&format!("{at}[{keyword}]"), &schema[keyword], direction);
            }
        }
        // Alternatives and parts have no place of their own, so that more can be put between them.
        for keyword in ["oneOf", "anyOf", "allOf"] {
            for part in items(&schema[keyword]) {
                self.schema(at, part, direction);
            }
        }
    }
}

/// What is lost when the value at `pointer` in the document of 0.1.0 is replaced or removed.
fn planted(pointer: &str, value: Option<Value>) -> Vec<String> {
    let text = read(repository(), "tests/release/0.1.0/openapi.json");
    let mut document: Value = serde_json::from_str(&text).unwrap();
    let released = facts(&document);
    let (parent, name) = pointer.rsplit_once('/').unwrap();
    let parent = document.pointer_mut(parent).and_then(Value::as_object_mut);
    let parent = parent.unwrap_or_else(|| panic!("no object above {pointer}"));
    match value {
        Some(value) => drop(parent.insert(name.to_owned(), value)),
        None => assert!(parent.remove(name).is_some(), "no {pointer}"),
    }
    lost(&released, &facts(&document))
}

#[test]
fn planted_removals_and_type_changes_are_found() {
    let queues = |rest| format!("/paths/~1v1~1queues/get{rest}");
    let schema = |rest| format!("/components/schemas/{rest}");
    let breaks = [
        (queues(""), None, "GET /v1/queues: operation"),
        (queues("/parameters"), None, "\"prefix\": exists"),
        (queues("/responses/200"), None, "GET /v1/queues 200: exists"),
        (
            schema("QueueConfig/properties/delay_seconds"),
            None,
            "delay_seconds: exists",
        ),
        (
            schema("ReceiveBody/properties/max/type"),
            Some(json!("string")),
            "max: type",
        ),
        (
            schema("ReceiveBody/required"),
            Some(json!(["max"])),
            "max: optional",
        ),
        (
            schema("ReceivedMessage/required"),
            None,
            "receipt: required",
        ),
        (
            schema("Overflow/enum"),
            Some(json!(["refuse"])),
            "value \"drop_oldest\"",
        ),
    ];
    for (pointer, value, fact) in breaks {
        let lost = planted(&pointer, value);
        assert!(
            lost.iter().any(|it| it.contains(fact)),
            "{pointer}: {lost:?}"
        );
    }
}

#[test]
fn planted_additions_are_allowed() {
    let additions = [
        ("/paths/~1v1~1queues/patch", json!({"operationId": "new"})),
        ("/paths/~1v1~1queues/get/summary", json!("Other words.")),
        (
            "/components/schemas/QueueConfig/properties/new",
            json!({"type": "string"}),
        ),
        (
            "/components/schemas/Overflow/enum",
            json!(["new", "refuse", "drop_oldest"]),
        ),
    ];
    for (pointer, value) in additions {
        let lost = planted(pointer, Some(value));
        assert!(lost.is_empty(), "{pointer}: {lost:?}");
    }
}
