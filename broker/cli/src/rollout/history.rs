//! `plugin history` and `plugin versions`.

use anyhow::Result;
use serde_json::{Value, json};

use crate::client::Client;
use crate::input::destination;
use crate::input::stages::JQ;
use crate::input::values::Subscription;
use crate::output::Output;

/// Lists the versions of a subscription or admission.
pub(crate) async fn versions(client: &mut Client, out: Output, on: &Subscription) -> Result<()> {
    let mut versions = client.get(on.endpoint("versions")).await?;
    let mut columns = vec!["version", "state", "stages"];
    let items = versions["items"].as_array_mut().filter(|_| !out.is_json());
    for item in items.into_iter().flatten() {
        *item = row(item);
        for column in ["filter", "to", "timers"] {
            if !item[column].is_null() && !columns.contains(&column) {
                columns.push(column);
            }
        }
    }
    out.items(&versions, &columns, "there are no versions")
}

fn row(version: &Value) -> Value {
    let mut state = version["state"]
        .as_str()
        .unwrap_or_default()
        .replace('_', " ");
    if matches!(
        (&*state, version["share_percent"].as_u64()),
        ("on trial", _) | (_, Some(1..100))
    ) {
        state += &format!(" ({} %)", version["share_percent"]);
    }
    let stages = version["plugins"].as_array().into_iter().flatten();
    let stages = Vec::from_iter(stages.map(stage)).join(" | ");
    json!({
        "version": version["number"],
        "state": state,
        "stages": if stages.is_empty() { "no plugin" } else { &stages },
        "filter": version.get("filter").map(Value::to_string),
        "to": version.get("to").map(destination::text),
        "timers": version["timers"].as_u64().filter(|count| *count > 0),
    })
}

/// A stage with its expression or configuration.
fn stage(stage: &Value) -> String {
    let text = |field: &str| stage[field].as_str().unwrap_or_default();
    let (name, config) = (
        format!("{}@{}", text("name"), text("version")),
        &stage["config"],
    );
    match (
        config["expression"].as_str(),
        config.as_object().map(serde_json::Map::len),
    ) {
        (Some(expression), Some(1)) if text("name") == JQ => format!("{name} '{expression}'"),
        (_, Some(0)) => name,
        _ => format!("{name} {config}"),
    }
}

/// Lists the deployments of a subscription.
pub(crate) async fn deployments(client: &mut Client, out: Output, on: &Subscription) -> Result<()> {
    let mut history = client.get(on.endpoint("deployments")).await?;
    if let Some(items) = history["items"].as_array_mut().filter(|_| !out.is_json()) {
        move_rollback_reasons(items);
        for item in items {
            if item["to"].is_null() && item["plugins"].is_null() {
                item["to"] = json!("no plugin");
            }
        }
    }
    let mut columns = vec![
        "id",
        "at",
        "by",
        "to",
        "config_digest",
        "share_percent",
        "state",
        "reason",
    ];
    if history["items"][0].get("version").is_some() {
        columns.insert(1, "version");
    }
    let items = history["items"].as_array_mut().filter(|_| !out.is_json());
    for to in items
        .into_iter()
        .flatten()
        .filter_map(|it| it.get_mut("destinations"))
    {
        *to = json!(destination::text(to));
        if !columns.contains(&"destinations") {
            columns.insert(columns.len() - 3, "destinations");
        }
    }
    out.items(&history, &columns, "there are no deployments")
}

/// Shows why a version was rolled back in its own row, not in that of the restored version. `items`
/// are the newest first.
fn move_rollback_reasons(items: &mut [Value]) {
    for at in 1..items.len() {
        let reason = items[at]["ended"]["reason"].clone();
        if items[at]["state"] != "rolled_back" || !reason.is_string() {
            continue;
        }
        if items[at - 1]["reason"] == reason {
            items[at - 1]["reason"] = json!(format!("rollback of {}", items[at]["id"]));
        }
        items[at]["reason"] = match (items[at]["reason"].as_str(), reason.as_str()) {
            (Some(own), Some(end)) => json!(format!("{own}; ended: {end}")),
            _ => reason,
        };
    }
}
