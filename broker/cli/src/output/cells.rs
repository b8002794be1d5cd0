//! Formats JSON documents as tables, for any kind of resource.

use std::collections::BTreeMap;

use anyhow::Result;
use serde_json::Value;
use serde_json::value::RawValue;

use super::table;

/// The longest text of a cell, in characters. JSON output is never truncated.
const CELL_CHARS_MAX: usize = 160;

/// Formats an object with one row for each of its members.
pub(super) fn object_table(members: &[(String, Value)]) -> String {
    let mut table = table();
    let has_pipeline = members.iter().any(|(name, _)| name == "plugins");
    for (name, value) in members {
        if has_pipeline && name == "plugin" {
            continue;
        }
        for (name, value) in stage_rows(name, value).unwrap_or_else(|| field_rows(name, value)) {
            let text = cell(&name, Some(value));
            table.add_row([name.replace('_', " "), text]);
        }
    }
    table.to_string()
}

/// Expands the plugin or pipeline of a subscription into rows: each stage, then its configuration.
fn stage_rows<'a>(name: &str, value: &'a Value) -> Option<Vec<(String, &'a Value)>> {
    let stages = match (name, value) {
        ("plugin", Value::Object(_)) => vec![(name.to_owned(), value)],
        ("plugins", Value::Array(stages)) if stages.first().and_then(plugin).is_some() => {
            let names = (1..=stages.len()).map(|number| format!("stage {number}"));
            names.zip(stages).collect()
        }
        _ => return None,
    };
    let mut rows = Vec::new();
    for (name, stage) in stages {
        let config = field_rows(&format!("{name} config"), &stage["config"]);
        rows.push((name, stage));
        rows.extend(config.into_iter().filter(|(_, value)| !value.is_null()));
    }
    Some(rows)
}

/// Expands a field of scalars, such as `counters`, into one row for each. Any other field stays one
/// row.
fn field_rows<'a>(name: &str, value: &'a Value) -> Vec<(String, &'a Value)> {
    let is_plain = |value: &Value| !value.is_object() && !value.is_array();
    match value.as_object() {
        Some(object) if !object.is_empty() && object.values().all(is_plain) => object
            .iter()
            .map(|(inner, value)| (format!("{name} {inner}"), value))
            .collect(),
        _ => vec![(name.to_owned(), value)],
    }
}

/// Returns the members of a JSON object in their original order, which a `Value` would not keep.
/// `null` has no members.
pub(super) fn ordered_members(json: &str) -> Result<Vec<(String, Value)>> {
    let members: Option<BTreeMap<String, &RawValue>> = serde_json::from_str(json)?;
    let mut members = Vec::from_iter(members.unwrap_or_default());
    // The values are slices of `json`, so their addresses give the order.
    members.sort_by_key(|(_, value)| value.get().as_ptr());
    let parse = |(name, value): (String, &RawValue)| Ok((name, serde_json::from_str(value.get())?));
    members.into_iter().map(parse).collect()
}

/// Formats the objects of `response[list]` as rows, followed by the option for the next page.
pub(super) fn page_table(response: &Value, list: &str, columns: &[&str], empty: &str) -> String {
    let items = response[list].as_array().map(Vec::as_slice);
    let mut text = match items.unwrap_or_default() {
        [] => empty.to_owned(),
        items => row_table(items, columns),
    };
    if let Some(next) = response["next"].as_str() {
        text.push_str(&format!("\nmore: --after {next}"));
    }
    text
}

/// Formats `items` with one row each. A column is the path of a member, or `PATH as TITLE`.
pub(super) fn row_table(items: &[Value], columns: &[&str]) -> String {
    let mut table = table();
    let title = |column: &&str| {
        let name = column.strip_prefix("counters/").unwrap_or(column);
        let name = name.split_once(" as ").map_or(name, |(_, title)| title);
        name.replace(['/', '_'], " ")
    };
    table.set_header(columns.iter().map(title));
    for item in items {
        table.add_row(columns.iter().map(|column| {
            let path = column.split(" as ").next().unwrap_or(column);
            shorten_time(path, cell(path, column_value(item, path)))
        }));
    }
    table.to_string()
}

/// Returns the member of `item` that the column `path` shows.
fn column_value<'a>(item: &'a Value, path: &str) -> Option<&'a Value> {
    let value = item
        .pointer(&format!("/{path}"))
        .filter(|value| !value.is_null());
    match path {
        // A pipeline is shown in the column of a single plugin.
        "plugin" | "to" => value.or(item.get("plugins")),
        "paused" if item["push"]["paused"] == true => item.pointer("/push/paused"),
        _ => value,
    }
}

/// Formats a value for a cell. Event data and plugin configurations stay JSON.
fn cell(field: &str, value: Option<&Value>) -> String {
    let text = match value {
        None | Some(Value::Null) => "–".to_owned(),
        Some(Value::String(text)) => text.clone(),
        Some(other) if field.ends_with("data") || field.ends_with(" config") => other.to_string(),
        Some(other) => readable(other).unwrap_or_else(|| other.to_string()),
    };
    match text.char_indices().nth(CELL_CHARS_MAX) {
        Some((at, _)) => format!("{}…", &text[..at]),
        None => text,
    }
}

/// Shortens a time to whole seconds, and adds a space at which a narrow terminal can wrap it.
fn shorten_time(column: &str, text: String) -> String {
    match text.split_once('T') {
        Some((day, time)) if column.ends_with("at") && text.ends_with('Z') => {
            let seconds = time.split('.').next().unwrap_or(time);
            format!("{day} {}Z", seconds.trim_end_matches('Z'))
        }
        _ => text,
    }
}

/// Formats lists of strings, pipelines, policies and destinations. Returns `None` for other JSON.
fn readable(value: &Value) -> Option<String> {
    match value {
        Value::Array(items) if items.is_empty() => Some("–".to_owned()),
        Value::Array(items) if items[0].is_string() => {
            let items: Option<Vec<_>> = items.iter().map(Value::as_str).collect();
            Some(items?.join(", "))
        }
        Value::Array(items) if items[0].get("config").is_some() => {
            let stages: Option<Vec<_>> = items.iter().map(plugin).collect();
            Some(stages?.join(" | "))
        }
        Value::Array(items) => {
            let statements: Option<Vec<_>> = items.iter().map(statement).collect();
            Some(statements?.join("\n"))
        }
        _ => destinations(value).or_else(|| plugin(value)),
    }
}

/// Formats a statement of a policy, as in `allow queue:get on queue/orders-*`.
fn statement(value: &Value) -> Option<String> {
    let list = |field: &str| {
        let items = value[field].as_array()?.iter().map(Value::as_str);
        Some(items.collect::<Option<Vec<_>>>()?.join(", "))
    };
    let effect = value["effect"].as_str()?;
    let actions = list("actions")?;
    let from = list("from").map_or_else(String::new, |from| format!(" from {from}"));
    Some(format!(
        "{effect} {actions} on {}{from}",
        list("resources")?
    ))
}

/// Formats a plugin as `NAME@VERSION` with its pins, but without its configuration.
fn plugin(value: &Value) -> Option<String> {
    let name = value["name"].as_str()?;
    let version = value["version"].as_str()?;
    let pins = value["lookups"].as_object().into_iter().flatten();
    let pins = pins.filter_map(|(name, version)| Some((name.as_str(), version.as_str()?)));
    Some(with_pins(format!("{name}@{version}"), pins))
}

/// Appends the versions of lookups to a plugin's label, as in `jq@1.2.0 with customers@7, keys@1`.
pub(crate) fn with_pins<'a>(
    plugin: String,
    pins: impl Iterator<Item = (&'a str, &'a str)>,
) -> String {
    let pins = Vec::from_iter(pins.map(|(name, version)| format!("{name}@{version}")));
    if pins.is_empty() {
        return plugin;
    }
    format!("{plugin} with {}", pins.join(", "))
}

/// Formats destinations as `QUEUE`, `topic:TOPIC`, or `NAME=QUEUE` for each one of a router.
fn destinations(to: &Value) -> Option<String> {
    let fields = to.as_object().filter(|fields| fields.len() == 1)?;
    let (kind, to) = fields.iter().next()?;
    match kind.as_str() {
        "queue" => to.as_str().map(str::to_owned),
        "topic" => Some(format!("topic:{}", to.as_str()?)),
        "destinations" => {
            let routes = to.as_object()?.iter();
            let routes = routes.map(|(name, to)| Some(format!("{name}={}", destinations(to)?)));
            Some(routes.collect::<Option<Vec<_>>>()?.join(", "))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn rows_follow_paths_and_mark_what_is_missing() {
        let items = [
            json!({"name": "a", "counters": {"ready": 3}}),
            json!({"name": "b"}),
        ];
        let text = row_table(&items, &["name", "counters/ready"]);
        assert!(text.contains("│ name ┆ ready │"), "{text}");
        assert!(text.contains("│ a    ┆ 3     │"), "{text}");
        assert!(text.contains("│ b    ┆ –     │"), "{text}");
    }

    #[test]
    fn plain_values_within_a_field_are_rows_of_their_own() {
        let counters = json!({"ready": 3, "leased": 0});
        let names = |name, value: &Value| -> Vec<String> {
            field_rows(name, value)
                .into_iter()
                .map(|(name, _)| name)
                .collect()
        };
        assert_eq!(
            names("counters", &counters),
            ["counters leased", "counters ready"]
        );
        assert_eq!(names("schema", &json!({"properties": {}})), ["schema"]);
        assert_eq!(names("to", &json!({})), ["to"]);
    }

    #[test]
    fn fields_keep_their_order() {
        let members = ordered_members(r#"{"z": 1, "a": null}"#).expect("an object");
        assert_eq!(
            members,
            [("z".to_owned(), json!(1)), ("a".to_owned(), Value::Null)]
        );
    }

    #[test]
    fn times_of_a_list_have_whole_seconds() {
        let items = [json!({"next_at": "2030-01-31T08:00:00.123Z", "name": "T.Z"})];
        let text = row_table(&items, &["next_at", "name"]);
        assert!(text.contains("│ 2030-01-31 08:00:00Z ┆ T.Z  │"), "{text}");
    }

    #[test]
    fn lists_and_destinations_are_words_and_data_is_json() {
        let text = |field: &str, value: Value| cell(field, Some(&value));
        assert_eq!(text("to", json!(["a", "b"])), "a, b");
        assert_eq!(text("to", json!([])), "–");
        assert_eq!(text("to", json!({"queue": "a"})), "a");
        let routes = json!({"destinations": {"eu": {"queue": "a"}, "us": {"topic": "b"}}});
        assert_eq!(text("to", routes), "eu=a, us=topic:b");
        let plugin = json!({"name": "router", "version": "1.0.0", "config": {"rules": []}});
        assert_eq!(text("plugin", plugin), "router@1.0.0");
        let statements = json!([
            {"effect": "allow", "actions": ["queue:get", "queue:ack"], "resources": ["queue/a*"]},
            {"effect": "deny", "actions": ["*"], "resources": ["cluster"], "from": ["10.0.0.0/8"]},
        ]);
        assert_eq!(
            text("statements", statements),
            "allow queue:get, queue:ack on queue/a*\ndeny * on cluster from 10.0.0.0/8"
        );
        assert_eq!(text("filter", json!({"tags": ["a"]})), r#"{"tags":["a"]}"#);
        assert_eq!(text("event/data", json!(["a"])), r#"["a"]"#);
    }

    #[test]
    fn long_cells_are_cut_between_characters() {
        let text = cell("reason", Some(&Value::String("ü".repeat(500))));
        assert_eq!(text.chars().count(), CELL_CHARS_MAX + 1);
    }
}
