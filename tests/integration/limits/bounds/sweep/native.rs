//! Requests for the routes of the OpenAPI document: one for each parameter and each field.

use serde_json::{Map, Value, json};

use super::{Fill, HOLE, Route, Template};

/// How deep the fields of a body are followed.
const LEVELS_MAX: usize = 5;

/// Fields with one of these words in their name are network targets. They always name the listener.
const TARGETS: [&str; 5] = ["url", "address", "endpoint", "host", "server"];

/// The routes of `api`. `listener` is the URL of the test's own server.
pub(super) fn routes(api: &Value, listener: &str) -> Vec<Route> {
    let bodies = Bodies { api, listener };
    let mut routes = Vec::new();
    for (path, item) in entries(&api["paths"]) {
        for (method, operation) in entries(item).filter(|(_, it)| it["responses"].is_object()) {
            let base = Template {
                method: method.to_uppercase(),
                target: target(path, None),
                headers: vec![("content-type", "application/json".to_owned())],
                body: String::new(),
                fill: Fill::Head,
                is_stream: operation["responses"]
                    .to_string()
                    .contains("text/event-stream"),
            };
            let mut templates = heads(path, operation, &base);
            for (media_type, content) in entries(&operation["requestBody"]["content"]) {
                let media_type = media_type.replace("*/*", "application/json");
                let variants = bodies.variants(&content["schema"], "", 0).into_iter();
                templates.extend(variants.map(|(body, fill)| Template {
                    headers: vec![("content-type", media_type.clone())],
                    body: match fill {
                        Fill::Json => body.to_string().replace(&format!("\"{HOLE}\""), HOLE),
                        _ => body.to_string(),
                    },
                    fill,
                    ..base.clone()
                }));
            }
            let name = format!("{} {path}", base.method);
            routes.push(Route { name, templates });
        }
    }
    routes
}

/// One template for each parameter of the path and the query, an unknown one, and some headers.
fn heads(path: &str, operation: &Value, base: &Template) -> Vec<Template> {
    let parameters = operation["parameters"].as_array().into_iter().flatten();
    let mut targets: Vec<_> = parameters
        .filter_map(
            |parameter| match (parameter["in"].as_str()?, parameter["name"].as_str()?) {
                ("path", name) => Some(target(path, Some(name))),
                ("query", name) => Some(format!("{}?{name}={HOLE}", base.target)),
                _ => None,
            },
        )
        .collect();
    targets.push(format!("{}?{HOLE}=1", base.target));
    let mut templates: Vec<_> = targets
        .into_iter()
        .map(|target| Template {
            target,
            ..base.clone()
        })
        .collect();
    if base.method != "GET" {
        let headers = [
            "content-type",
            "idempotency-key",
            "if-match",
            "millrace-account",
        ];
        templates.extend(headers.map(|name| Template {
            headers: vec![(name, HOLE.to_owned())],
            ..base.clone()
        }));
    }
    templates
}

/// The path with a hole for the parameter `open`, and existing resources for the others.
fn target(path: &str, open: Option<&str>) -> String {
    let segments = path.split('/').map(|segment| {
        match segment
            .strip_prefix('{')
            .and_then(|it| it.strip_suffix('}'))
        {
            None => segment,
            name if name == open => HOLE,
            Some("sequence" | "deployment") => "1",
            Some("node") => "9",
            Some("account") => "111111111111",
            Some(name) => known_name(name).unwrap_or("x"),
        }
    });
    segments.collect::<Vec<_>>().join("/")
}

/// A text that passes the first checks of a field, so that those of its neighbours are reached.
fn known_name(field: &str) -> Option<&'static str> {
    Some(match field {
        "queue" => "q",
        "topic" => "t",
        "subscription" => "s",
        "plugin" | "name" => "p",
        "version" => "1.0.0",
        "metric" => "queue.ready",
        "actions" | "resources" | "principals" => "*",
        "specversion" => "1.0",
        _ => return None,
    })
}

fn entries(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// Builds bodies from the schemas of the document.
struct Bodies<'a> {
    api: &'a Value,
    listener: &'a str,
}

impl<'a> Bodies<'a> {
    /// The alternatives of a schema, without references and `null`.
    fn alternatives(&self, schema: &'a Value) -> Vec<&'a Value> {
        if let Some(reference) = schema["$ref"].as_str() {
            let target = self.api.pointer(reference.trim_start_matches('#'));
            return self.alternatives(target.expect("a reference leads to a schema"));
        }
        match ["oneOf", "anyOf", "allOf"]
            .iter()
            .find_map(|it| schema[it].as_array())
        {
            Some(parts) if schema["properties"].is_null() => {
                parts.iter().flat_map(|it| self.alternatives(it)).collect()
            }
            _ if schema["type"] == "null" => Vec::new(),
            _ => vec![schema],
        }
    }

    /// The only value that a network target ever has, before a path is added.
    fn pinned(&self, field: &str) -> Option<&str> {
        let is_target = TARGETS.iter().any(|word| field.contains(word));
        let authority = self.listener.trim_start_matches("http://");
        is_target.then(|| {
            if field.contains("url") {
                self.listener
            } else {
                authority
            }
        })
    }

    /// Values of `field` with one hole each: for the whole, and for each field or item in it.
    fn variants(&self, schema: &'a Value, field: &str, level: usize) -> Vec<(Value, Fill)> {
        if let Some(target) = self.pinned(field) {
            return vec![(json!(format!("{target}/{HOLE}")), Fill::UrlPath)];
        }
        let mut variants = vec![(json!(HOLE), Fill::Json)];
        for schema in self
            .alternatives(schema)
            .into_iter()
            .filter(|_| level < LEVELS_MAX)
        {
            if schema["items"].is_object() {
                let items = self
                    .variants(&schema["items"], field, level + 1)
                    .into_iter();
                variants.extend(items.map(|(item, fill)| (json!([item]), fill)));
            }
            for (name, property) in entries(&schema["properties"]) {
                for (value, fill) in self.variants(property, name, level + 1) {
                    let mut object = self.required(schema);
                    object.insert(name.clone(), value);
                    // Only a filter on data has nested names, and a schedule needs a time.
                    match name.as_str() {
                        "match" => object.insert("scope".to_owned(), json!("data")),
                        "event" if schema["properties"]["cron"].is_object() => {
                            object.insert("cron".to_owned(), json!("0 0 1 1 *"))
                        }
                        _ => None,
                    };
                    variants.push((object.into(), fill));
                }
            }
        }
        variants
    }

    /// An object with ordinary values in the required fields of `schema`.
    fn required(&self, schema: &'a Value) -> Map<String, Value> {
        let names = schema["required"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str);
        names
            .map(|name| {
                (
                    name.to_owned(),
                    self.ordinary(&schema["properties"][name], name),
                )
            })
            .collect()
    }

    fn ordinary(&self, schema: &'a Value, field: &str) -> Value {
        if let Some(target) = self.pinned(field) {
            return json!(target);
        }
        let Some(schema) = self.alternatives(schema).into_iter().next() else {
            return Value::Null;
        };
        match schema["type"].as_str() {
            _ if schema["enum"].is_array() && known_name(field).is_none() => {
                schema["enum"][0].clone()
            }
            Some("object") if field == "event" => json!({"type": "t"}),
            Some("object") => self.required(schema).into(),
            Some("array") => json!([self.ordinary(&schema["items"], field)]),
            Some("integer" | "number") => json!(1),
            Some("boolean") => json!(false),
            _ => json!(known_name(field).unwrap_or("x")),
        }
    }
}
