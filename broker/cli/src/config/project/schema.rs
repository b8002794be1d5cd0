//! `config schema`: a JSON Schema of project files, derived from the types of the HTTP API.

use anyhow::{Context as _, Result};
use serde_json::{Map, Value, json};

use super::file::ROLLOUT_OPTIONS;
use crate::config::document::SECTIONS;
use crate::config::key::Key;
use crate::config::listing::{ACCOUNTS, kinds};

const API_PREFIX: &str = "#/components/schemas/";

fn ref_to(name: &str) -> Value {
    json!({ "$ref": format!("#/$defs/{name}") })
}

fn object(properties: &Value, required: &[&str]) -> Value {
    json!({
        "type": "object", "properties": properties, "required": required,
        "additionalProperties": false,
    })
}

fn map_of(values: &Value) -> Value {
    json!({"type": "object", "additionalProperties": values})
}

fn text(description: &str) -> Value {
    json!({"type": "string", "description": description})
}

/// Builds the schema from the broker's OpenAPI document.
pub(in crate::config) fn from_openapi(openapi: &Value) -> Result<Value> {
    let mut resources = Map::new();
    for kind in kinds() {
        let body =
            put_body(openapi, kind).with_context(|| format!("the API has no PUT of {kind}"))?;
        resources.insert(kind.to_owned(), map_of(body));
    }
    let mut account_kinds = resources.clone();
    account_kinds.remove(ACCOUNTS);

    let mut root = Value::from(resources);
    root["project"] = text("The name of the project, which the broker records with its resources.");
    root["environments"] = map_of(&json!({"type": "object"}));
    root["jq_version"] = jq_version();
    root["lookups"] = map_of(&lookup());
    root["rollout"] = ref_to("Rollout");
    root["tests"] = json!({"type": "array", "items": test()});
    root[SECTIONS] = map_of(&object(&account_kinds.into(), &[]));
    root["$schema"] = json!({"type": "string"});
    let mut root = object(&root, &["project"]);

    let mut schemas = openapi["components"]["schemas"].clone();
    add_short_forms(&mut schemas);

    // Copy only the API's types that the root refers to, directly or through other types.
    let mut definitions = Map::new();
    let mut pending = Vec::new();
    allow_references(&mut root, &mut pending);
    while let Some(name) = pending.pop() {
        if !definitions.contains_key(&name) {
            let mut schema = schemas[&name].take();
            allow_references(&mut schema, &mut pending);
            definitions.insert(name, schema);
        }
    }
    definitions.insert("Reference".to_owned(), reference());

    root["$schema"] = json!("https://json-schema.org/draft/2020-12/schema");
    root["title"] = json!("Millrace project file");
    root["patternProperties"] = json!({"^x-": {}});
    root["$defs"] = definitions.into();
    Ok(root)
}

/// Returns the schema of the `PUT` whose path has the fixed segments of this kind.
fn put_body<'d>(openapi: &'d Value, kind: &str) -> Option<&'d Value> {
    let sample = Key::new(None, kind, "_/_").endpoint();
    let fits = |pattern: &str| {
        let expected = pattern.split('/');
        let actual = sample.as_str().split('/');
        let has_same_length = expected.clone().count() == actual.clone().count();
        let mut pairs = expected.zip(actual);
        has_same_length
            && pairs.all(|(expected, actual)| expected.starts_with('{') || expected == actual)
    };

    let mut paths = openapi["paths"].as_object()?.iter();
    let (_, operations) =
        paths.find(|(path, operations)| fits(path) && operations["put"].is_object())?;
    operations["put"]["requestBody"]["content"]["application/json"].get("schema")
}

/// Adds what only a project file has, such as `jq` and `rollout`, and removes the trials.
fn add_short_forms(schemas: &mut Value) {
    let jq = text("A jq expression, in quotes.");
    let wasm = text("The path of a component, which `apply` uploads.");
    let pins = json!({
        "description": "The lookups that the stage uses: their names, or names with versions.",
        "anyOf": [{"type": "array", "items": {"type": "string"}}, map_of(&text("A version."))],
    });
    let stages = [
        object(
            &json!({"jq": jq, "jq_version": jq_version(), "lookups": pins}),
            &["jq"],
        ),
        object(
            &json!({"wasm": wasm, "config": {}, "lookups": pins}),
            &["wasm"],
        ),
    ];

    schemas["PluginBinding"]["properties"]["lookups"] = pins.clone();
    schemas["PluginBinding"] =
        json!({"anyOf": [schemas["PluginBinding"].take(), stages[0], stages[1]]});
    let stage = ref_to("PluginBinding");
    schemas["Admission"] =
        json!({"anyOf": [schemas["Admission"].take(), stage, {"type": "array", "items": stage}]});

    let options = ROLLOUT_OPTIONS
        .iter()
        .map(|option| (*option, schemas["Deploy"]["properties"][option].clone()));
    schemas["Rollout"] = json!({
        "description": "How `apply` rolls a changed version out.",
        "anyOf": [{"const": "switch"}, object(&options.collect(), &[])],
    });
    for (name, trial) in [
        ("SubscriptionConfig", "canary"),
        ("TopicConfig", "admission_canary"),
    ] {
        let properties = &mut schemas[name]["properties"];
        properties["rollout"] = ref_to("Rollout");
        if let Some(properties) = properties.as_object_mut() {
            properties.remove(trial);
        }
    }

    let push = &mut schemas["Push"];
    push["required"] = json!([]);
    push["anyOf"] = json!([{"required": ["url"]}, {"required": ["topic"]}]);

    let subscription = &mut schemas["SubscriptionConfig"];
    subscription["required"] = json!([]);
    let properties = &mut subscription["properties"];
    properties["jq"] = jq;
    properties["wasm"] = wasm;
    properties["jq_version"] = jq_version();
    properties["lookups"] = pins;
    properties["config"] = json!({"description": "The configuration of the component in `wasm`."});
    properties["destinations"] =
        map_of(&json!({"anyOf": [text("A queue."), ref_to("Destination")]}));
}

/// Allows a reference such as `$var` in place of each value below `schema`, and adds the types that
/// it uses to `pending`.
fn allow_references(schema: &mut Value, pending: &mut Vec<String>) {
    let Some(members) = schema.as_object_mut() else {
        return;
    };
    for (keyword, value) in members {
        // `are_values`: the children describe members or items, not alternatives or keys.
        let (children, are_values): (Vec<&mut Value>, bool) = match (keyword.as_str(), value) {
            ("$ref", Value::String(target)) => {
                *target = target.replace(API_PREFIX, "#/$defs/");
                pending.extend(target.rsplit('/').next().map(str::to_owned));
                continue;
            }
            ("properties", Value::Object(nested)) => (nested.values_mut().collect(), true),
            ("items" | "additionalProperties", child @ Value::Object(_)) => (vec![child], true),
            ("propertyNames", child) => (vec![child], false),
            ("anyOf" | "oneOf" | "allOf", Value::Array(nested)) => {
                (nested.iter_mut().collect(), false)
            }
            _ => continue,
        };

        for child in children {
            allow_references(child, pending);
            if are_values {
                let description = child.get("description").cloned();
                *child = json!({"anyOf": [child.take(), ref_to("Reference")]});
                if let Some(description) = description {
                    child["description"] = description;
                }
            }
        }
    }
}

/// Builds the schema of `{$var: NAME}`, `{$file: PATH}` and `{$env: NAME}`.
fn reference() -> Value {
    let kinds = [
        ("$var", "A value of the environment that `--env` chooses."),
        (
            "$file",
            "The content of a file: an expression, a schema or a secret.",
        ),
        ("$env", "A secret from an environment variable."),
    ];
    let variant = |(name, description): (&str, &str)| {
        let types = [json!({"type": "string"}), ref_to("Reference")];
        let argument = json!({"description": description, "anyOf": types});
        object(&json!({ name: argument }), &[name])
    };
    json!({ "anyOf": kinds.map(variant) })
}

fn jq_version() -> Value {
    text("The version that `jq` means. Default: the cluster's newest, for a new expression.")
}

fn rows() -> Value {
    let rows = json!({"type": "object", "description": "The values by their keys."});
    object(&json!({ "rows": rows }), &["rows"])
}

fn lookup() -> Value {
    let file = json!({
        "file": text("The path of a CSV or JSON table, which `apply` uploads."),
        "key": text("The column that has the keys."),
        "value": text("The only column to keep as the value."),
        "delimiter": text("The character between the cells, or `tab`."),
        "types": map_of(&json!({"enum": ["text", "number", "boolean", "cidr"]})),
        "columns": {"type": "array", "items": text("A column of CSV that has no header.")},
        "encoding": text("The encoding of the file, such as windows-1252."),
    });
    let secret = json!({
        "version": text("Change it whenever a secret changes."),
        "secrets": map_of(&ref_to("Reference")),
    });
    json!({"anyOf": [object(&file, &["file"]), rows(), object(&secret, &["version", "secrets"])]})
}

fn test() -> Value {
    let dummies = object(&json!({"secrets": map_of(&text("A dummy."))}), &["secrets"]);
    let refused = text("The error code with which the broker is to refuse the events.");
    let attributes = json!({
        "topic": text("The topic to publish to."),
        "queue": text("The queue to send to."),
        "wait_seconds": {
            "type": "integer", "minimum": 0,
            "description": "In place of an event: lets this much time pass.",
        },
        "data": {},
        "refused": refused,
    });
    let description = "Other members are attributes.";
    let event = json!({"type": "object", "description": description, "properties": attributes});
    let messages =
        json!({"type": "array", "items": {"type": "object", "properties": {"data": {}}}});
    let status = json!({"type": "integer", "description": "Default: 200. A 204 gives no event."});
    let response = object(&json!({"body": {}, "status": status}), &[]);
    let properties = json!({
        "name": {"type": "string"},
        "responses": map_of(&json!({"anyOf": [response, {"type": "array", "items": response}]})),
        "lookups": map_of(&json!({"anyOf": [rows(), dummies]})),
        "publish": {"type": "array", "items": event},
        "expect": map_of(&messages),
        "refused": refused,
    });
    object(&properties, &["publish"])
}
