//! Reduces the JSON output of `plan`, `apply` and `test` to what programs can rely on.

use serde_json::{Value, json};

/// Fields with sentences for people, or with an address or time that differs in each run.
const FREE_TEXT: [&str; 13] = [
    "cause",
    "changed_at",
    "detail",
    "done",
    "errors",
    "holds",
    "not_checked",
    "notes",
    "server",
    "since",
    "status",
    "text",
    "trial",
];

/// Lists of resources. They follow the order of the writes, which a release may change.
const UNORDERED: [&str; 2] = ["changes", "kept"];

/// Keeps only the type of free text, and sorts the resources.
pub(super) fn normalize(report: &mut Value) {
    match report {
        Value::Array(items) => items.iter_mut().for_each(normalize),
        Value::Object(fields) => {
            for (name, value) in fields {
                normalize_field(name, value);
                normalize(value);
            }
        }
        _ => {}
    }
}

fn normalize_field(name: &str, value: &mut Value) {
    let is_free_text = FREE_TEXT.contains(&name);

    match value {
        Value::String(_) if is_free_text => *value = json!("(text)"),
        Value::Array(items) if is_free_text => items.retain(|item| !item.is_string()),
        Value::Array(items) if UNORDERED.contains(&name) => {
            items.sort_by_key(|item| format!("{} {}", item["kind"], item["name"]));
        }
        _ => {}
    }
}
